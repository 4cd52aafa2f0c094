// The handles that deliver data. Unless it fails or its owner ends it, each delivers every record once and in order.
import assert from 'node:assert/strict'
import type { AsyncItems } from '../../../lib/client/core/queued-iterator.ts'
import type { Mirror } from '../../../lib/client/watch/mirror.ts'
import { createCollection } from '../../../lib/collection/collection.ts'
import type { Owner, Use } from './owner.ts'
import { prefix, type World } from './world.ts'

interface Keyed {
  readonly key: string
}

/** False for the keys that come and go during a case. */
function isRecord({ key }: Keyed): boolean {
  return /^\d/.test(key)
}

function checkComplete(entries: readonly Keyed[], { keys }: World): void {
  const seen = entries.filter(isRecord).map(({ key }) => key)
  assert.ok(seen.join() === keys.join(), `${seen.length} entries are not the ${keys.length} records in their order`)
}

function indexOf({ db }: World) {
  return createCollection(db, prefix, 'json', { indexes: { rank: ['rank'] } }).by.rank
}

async function takeFirst(items: AsyncIterable<unknown>): Promise<void> {
  for await (const _ of items) return
}

function useRange(open: (world: World, signal: AbortSignal) => AsyncItems<Keyed>): Use {
  return async (owner, world) => {
    const range = open(world, owner.signal)
    owner.own({ call: () => takeFirst(open(world, owner.signal)), end: () => range.return!() })
    const entries: Keyed[] = []
    for await (const entry of range) {
      entries.push(entry)
      await owner.step()
    }
    if (!owner.hasEnded) checkComplete(entries, world)
  }
}

function useWatch(awaitsReady: boolean): Use {
  return async (owner, world) => {
    const watch = world.db.namespace(prefix).watch({ initial: true, signal: owner.signal })
    owner.own({ call: () => owner.signal.aborted || watch.ready(), end: () => watch.return!() })
    if (awaitsReady) await watch.ready()
    let entries: Keyed[] = []
    for await (const { changes, reset, synced, revision } of watch) {
      entries = reset ? [] : [...entries, ...changes.map(({ entry }) => entry)]
      await owner.step()
      if (!synced) continue
      assert.ok(watch.revision !== null && watch.revision >= revision)
      return checkComplete(entries, world)
    }
    assert.ok(owner.hasEnded, 'the loop has ended without an error')
  }
}

async function openMirror(owner: Owner, world: World): Promise<Mirror<string>> {
  const mirror = await world.db.namespace(prefix).mirror({ signal: owner.signal })
  owner.own({ call: () => checkComplete([...mirror], world), end: () => mirror.close() })
  return mirror
}

export const streams: Readonly<Record<string, Use>> = {
  range: useRange(({ db }, signal) => db.namespace(prefix).range({ signal })),
  'index range': useRange((world, signal) => indexOf(world).range({ signal })),
  watch: useWatch(false),
  'watch after ready': useWatch(true),

  'loop over a mirror': async (owner, world) => {
    const mirror = await openMirror(owner, world)
    const entries: Keyed[] = []
    for (const entry of mirror) {
      assert.ok(mirror.failure === null || owner.signal.aborted, 'the loop continues over an outdated copy')
      entries.push(entry)
      if (isRecord(entry)) await owner.step()
    }
    checkComplete(entries, world)
  },

  'listeners of a mirror': async (owner, world) => {
    const mirror = await openMirror(owner, world)
    const events = new Set<unknown>()
    const isNew = (event: unknown): boolean => {
      if (!events.has(event)) return Boolean(events.add(event))
      world.track('a listener that subscribes again', Promise.reject(new Error('it gets the same event twice')))
      return false
    }
    await new Promise<void>((resolve, reject) => {
      mirror.on('change', function onChange(changes) {
        if (isNew(changes)) mirror.off('change', onChange).on('change', onChange)
        if (events.size === 1) resolve(owner.finishSteps())
      })
      mirror.on('error', function onError(error) {
        if (isNew(error)) mirror.off('error', onError).on('error', onError)
        reject(error)
      })
      world.track('a change', world.other.put(`${prefix}changed`, '{}'))
    })
  },

  'live query': async (owner, world) => {
    const open = () => indexOf(world).live({ limit: 2_000, signal: owner.signal })
    const live = open()
    owner.own({ call: () => takeFirst(open()), end: () => live.return!() })
    let written: number | undefined
    for await (const { entries, revision } of live) {
      checkComplete(entries, world)
      await owner.finishSteps()
      written ??= (await world.other.put(`${prefix}live`, '{"rank":-1}')).revision
      if (revision >= written) return
    }
    assert.ok(owner.hasEnded, 'the loop has ended without an error')
  }
}
