// Equal watches of one client: they share a subscription at the node, and each still gets all its changes.
import { deepStrictEqual } from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { aheadBytesMin } from '../../../lib/client/core/credit-window.ts'
import { binary } from '../../../lib/client/values/encoding.ts'
import type { Watch, WatchStream } from '../../../lib/client/watch/watch.ts'
import type { Batch, WatchOptions } from '../../../lib/client/watch/watch-options.ts'
import { clientFrameKind, readControlFrame } from '../../../lib/protocol/client.ts'
import { packChange } from '../../../lib/protocol/kv/watches.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { readWatchFrame, writeEntries, writeEvents, writeProgress } from '../../../lib/protocol/watch.ts'
import type { WatchFeed } from '../../../lib/state/watch-feed.ts'
import { microtasks } from '../../helpers/client/client-harness.ts'
import { asked, entry, FakeConnection, page, put, WatchClient } from '../../helpers/client/watch-client.ts'
import { WatchHarness } from '../../helpers/machine/watch-harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 100)

/** A change of `k` for several watches. */
function putAll(numbers: readonly number[], revision: number, value: string): Uint8Array {
  const change = packChange({ kind: 0, entry: entry('k', value, revision), previous: undefined })
  return writeEvents(
    revision,
    pack([change]),
    numbers.map(number => ({ number, positions: null }))
  )
}

async function read(watch: WatchStream): Promise<number> {
  return ((await watch.next()) as IteratorYieldResult<{ readonly revision: number }>).value.revision
}

/** The key of the next batch, or the property that it has instead of changes. */
async function kindOf(watch: WatchStream): Promise<string> {
  const { value } = (await watch.next()) as { readonly value: Batch<string> }
  return value.changes[0]?.entry.key ?? (value.reset === true ? 'reset' : 'synced')
}

t.test('equal watches become one at the node, and each gets values of its own', async t => {
  const client = new WatchClient()
  const watches = [1, 2, 3].map(() => client.watch({ key: 'k' }, binary))
  const other = client.watch({ key: 'k', filter: ['put'] }, binary)
  client.path!.take()
  client.receive(writeProgress({ revision: 7, numbers: [1, 2] }))
  client.receive(writeProgress({ revision: 7, numbers: [3, 4] }))
  client.receive(putAll([1, 3, 4], 8, 'a'))
  const ended = client.path!.take().map(frame => [frame[4], readControlFrame(frame).number])
  t.strictSame(ended.length, 2)
  t.ok(ended.every(([kind]) => kind === clientFrameKind.cancel))
  t.equal(client.openNumbers.length, 2, 'one for the equal ones, and the other')
  const [shared] = client.openNumbers
  client.receive(putAll([shared!, 4], 9, 'b'))
  for (const watch of [...watches, other]) {
    for (const [revision, text] of [
      [8, 'a'],
      [9, 'b']
    ] as const) {
      const { value } = (await watch.next()) as { readonly value: unknown }
      t.match(value, { revision, changes: [{ entry: { key: 'k', value: Buffer.from(text) } }] })
      const [{ entry: received }] = (value as { changes: [{ entry: { value: Uint8Array } }] }).changes
      received.value.fill(0)
    }
  }
  await watches[0]!.return()
  t.strictSame(client.path!.take(), [])
  client.receive(put(shared!, 10, 'k', 'c'))
  t.strictSame([watches[0]!.revision, watches[1]!.revision], [9, 10])
  client.switchTo(new FakeConnection('n2'))
  t.match(client.path!.take().map(asked), [{ after: 10 }, { after: 9 }], 'one request for the equal ones')
  for (const watch of watches) await watch.return()
  t.equal(client.openNumbers.length, 1)
})

t.test('a slow watch does not hold up equal ones, and receives everything later', async t => {
  const client = new WatchClient()
  const [fast, slow] = [client.watch({ key: 'k' }), client.watch({ key: 'k' })]
  client.receive(writeProgress({ revision: 1, numbers: [1, 2] }))
  const [shared] = client.openNumbers
  client.path!.take()
  const value = 'x'.repeat(30_000)
  let revision = 1
  let credit = aheadBytesMin
  for (; revision < 40; revision++) {
    t.ok(credit > 0, 'the node may always send to the fast one')
    client.receive(put(shared!, revision + 1, 'k', value))
    credit -= 30_065
    t.equal(await read(fast), revision + 1)
    client.turn()
    for (const frame of client.path!.take()) {
      if (frame[4] === clientFrameKind.credit) credit += readControlFrame(frame).amount
      else t.match(asked(frame), { after: revision + 1, fresh: false, credit: aheadBytesMin - slow.waitingBytes })
    }
  }
  t.ok(slow.waitingBytes < aheadBytesMin)
  const own = client.openNumbers.find(number => number !== shared)!
  const from = slow.revision!
  for (let next = 2; next <= from; next++) t.equal(await read(slow), next)
  client.turn()
  t.match(client.path!.take().map(readControlFrame), [{ number: own }], 'it asks for more once it has read')
  for (let next = from + 1; next <= revision; next++) {
    client.receive(put(own, next, 'k', value))
    t.equal(await read(slow), next)
  }
  client.receive(putAll([shared!, own], revision + 1, 'v'))
  t.equal(client.openNumbers.length, 1, 'it is as far as the other one again')
  t.strictSame([await read(fast), await read(slow)], [revision + 1, revision + 1])
})

t.test('a watch that falls behind while the current entries are sent again gets all of them', async t => {
  const client = new WatchClient()
  const [fast, slow] = [client.watch({ key: 'k' }), client.watch({ key: 'k' })]
  client.receive(writeProgress({ revision: 1, numbers: [1, 2] }))
  const [shared] = client.openNumbers as [number]
  client.path!.take()
  const value = 'x'.repeat(100_000)
  const readByFast = ['k', 'reset', 'k', 'synced'].map(() => kindOf(fast))
  client.receive(put(shared, 2, 'k', value))
  client.receive(page(shared, 9, { k: value }, { anew: true, last: false }))
  client.turn()
  const [own] = client.openNumbers.filter(number => number !== shared) as [number]
  const requests = client.path!.take().filter(frame => frame[4] === clientFrameKind.watch)
  t.match(requests.map(asked), [{ number: own, initial: true, fresh: true }])
  client.receive(page(shared, 9, {}))
  client.receive(page(own, 10, { k: 'new' }))
  t.strictSame(await Promise.all(readByFast), ['k', 'reset', 'k', 'synced'])
  for (const kind of ['k', 'reset', 'k', 'reset', 'k', 'synced']) t.equal(await kindOf(slow), kind)
  t.strictSame([fast.revision, slow.revision], [9, 10])
})

t.test('a watch that ends before it has read everything leaves its credit to equal ones', async t => {
  const client = new WatchClient()
  let last = client.watch({ key: 'k', fromRevision: 2 })
  const [shared] = client.openNumbers as [number]
  client.path!.take()
  let credit = aheadBytesMin
  for (let revision = 2; revision < 16; revision += 2) {
    client.receive(put(shared, revision, 'k', 'x'.repeat(50_000)))
    const next = client.watch({ key: 'k', fromRevision: revision + 1 })
    client.receive(putAll([shared, client.lastNumber], revision + 1, 'small'))
    t.strictSame(client.openNumbers, [shared])
    await last.return()
    t.equal(await read(next), revision + 1)
    client.turn()
    const granted = client.path!.take().filter(frame => frame[4] === clientFrameKind.credit)
    for (const frame of granted) credit += readControlFrame(frame).amount
    credit -= 50_000
    last = next
  }
  t.ok(credit > aheadBytesMin / 2, `${credit} bytes are left`)
})

/** A consumer that can pause. */
class Reader {
  readonly revisions: number[] = []
  /** Everything after this revision must arrive. */
  from: number
  hasEnded = false
  readonly watch: Watch<string>
  #resume: (() => void) | null = null
  #paused: Promise<void> | null = null
  #hasAll = true

  constructor(watch: Watch<string>, from: number) {
    this.watch = watch
    this.from = from
    void this.#run()
  }

  /** False after a reset, until the current entries have arrived. */
  get hasAll(): boolean {
    return this.#hasAll
  }

  pause(): void {
    this.#paused ??= new Promise(resolve => {
      this.#resume = resolve
    })
  }

  resume(): void {
    this.#resume?.()
    this.#paused = null
  }

  async #run(): Promise<void> {
    for await (const { revision, changes, synced, reset } of this.watch) {
      this.#hasAll &&= reset !== true
      if (synced === true) {
        this.#hasAll = true
        this.from = revision
        this.revisions.length = 0
      } else if (changes.length > 0) this.revisions.push(revision)
      if (this.#paused !== null) await this.#paused
    }
    this.hasEnded = true
  }
}

/** Connects the watches of a client to those of a node. */
class Wire {
  readonly client = new WatchClient()
  readonly node = new WatchHarness({ bufferBytesMax: 200_000 })
  #feed: WatchFeed = this.#open()

  /** Carries frames until neither side has more. */
  async settle(): Promise<void> {
    for (let quiet = 0; quiet < 3; ) {
      this.client.turn()
      const frames = this.client.path!.take()
      for (const frame of frames) this.#handle(frame)
      this.node.run(5)
      await microtasks()
      quiet = frames.length === 0 ? quiet + 1 : 0
    }
  }

  breaks(): void {
    this.#feed.close()
    this.#feed = this.#open()
    this.client.switchTo(new FakeConnection('n'))
  }

  #handle(frame: Uint8Array): void {
    if (frame[4] === clientFrameKind.watch) {
      const { number, credit, body } = readWatchFrame(frame)
      return this.#feed.begin(number, body, credit)
    }
    const { number, amount } = readControlFrame(frame)
    if (frame[4] === clientFrameKind.credit) this.#feed.credit(number, amount)
    else this.#feed.end(number)
  }

  #open(): WatchFeed {
    const { client } = this
    return this.node.hub.feed({
      open: true,
      events: (revision, changes, receivers) => client.receive(writeEvents(revision, changes, receivers)),
      entries: (number, page) => client.receive(writeEntries({ number, ...page })),
      progress: (revision, numbers) => client.receive(writeProgress({ revision, numbers })),
      ended: (number, { code, fate, message }) => {
        if (code === 'COMPACTED') client.refuse({ number, code, fate, text: message, retryAfterMs: null }, client.path!)
        else t.fail(message)
      }
    })
  }
}

t.test('each of many equal watches gets every change once and in order, after any steps', async t => {
  const step = fc.oneof(
    { arbitrary: fc.record({ initial: fc.boolean(), ahead: fc.option(fc.integer({ min: -9, max: 9 })) }), weight: 3 },
    { arbitrary: fc.record({ count: fc.integer({ min: 1, max: 30 }) }), weight: 8 },
    { arbitrary: fc.record({ do: fc.constantFrom('pause', 'resume', 'return'), which: fc.nat() }), weight: 6 },
    { arbitrary: fc.record({ do: fc.constantFrom('break', 'settle', 'compact') }), weight: 3 }
  )
  const property = fc.asyncProperty(fc.array(step, { maxLength: 60, size: 'max' }), async steps => {
    const wire = new Wire()
    const readers: Reader[] = []
    const value = 'v'.repeat(20_000)
    for (const each of steps) {
      const reader = 'which' in each && readers.length > 0 ? readers[each.which % readers.length]! : null
      if ('initial' in each) {
        const { initial, ahead } = each
        const from = Math.max(1, wire.node.table.revision + (ahead ?? 0))
        const options: WatchOptions = { key: 'k', initial, ...(ahead !== null && { fromRevision: from + 1 }) }
        readers.push(new Reader(wire.client.watch(options), from))
        await wire.settle()
      } else if ('count' in each) for (let at = 0; at < each.count; at++) wire.node.put('k', value)
      else if (each.do === 'break') wire.breaks()
      else if (each.do === 'compact') wire.node.table.compacted = wire.node.table.revision
      else if (each.do === 'pause') reader?.pause()
      else if (each.do === 'resume') reader?.resume()
      else if (each.do === 'return') await reader?.watch.return?.()
      else await wire.settle()
    }
    for (const reader of readers) reader.resume()
    await wire.settle()
    const { revision } = wire.node.table
    for (const { revisions, from, hasEnded, hasAll } of readers) {
      if (hasEnded && !hasAll) continue
      const expected = Array.from({ length: Math.max(0, revision - from) }, (_, at) => from + 1 + at)
      const missing = hasEnded ? expected.slice(revisions.length) : []
      deepStrictEqual([...revisions, ...missing], expected)
    }
  })
  await t.resolves(fc.assert(property, { numRuns: runs }))
})
