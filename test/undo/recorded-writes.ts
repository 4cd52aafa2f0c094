// Records every write of the booking service as its users see it, and replays the record without some of the writes.
//
// A job that is waiting or delayed counts as the key `job/<id>`, with its unique data as the value. So a claim is a
// deletion, and a promotion is no write. The removal of a job that has run is a write without a value before or after,
// because it would also have removed a replacement. None of this uses the code of the undo.
import { equal, ok } from 'node:assert/strict'
import type { Client } from '../../lib/client/client.ts'
import type { Change } from '../../lib/client/watch/watch-options.ts'
import { decodeJob } from '../../lib/queue/format/job-record.ts'
import { idOfPosition, isClaimKey, isReplacementKey } from '../../lib/queue/format/queue-keys.ts'
import { bookingIn, counterKey, totalKey } from './booking-service.ts'

export interface RecordedWrite {
  readonly revision: number
  readonly key: string
  readonly before: string | undefined
  readonly after: string | undefined
  readonly by: 'application' | 'worker' | 'undo'
}

/** A worker has made a delayed job due, which stores its record again. */
export type RecordedPromotion = Pick<RecordedWrite, 'revision' | 'key'>

export const queuePrefix = 'shop/\0jobqueue\0reminders\0'

export class RecordedWrites {
  readonly writes: RecordedWrite[] = []
  readonly promotions: RecordedPromotion[] = []
  state = new Map<string, string>()
  revision = 1
  readonly #stored = new Map<string, string>()

  /** Reads up to the present, and checks the invariants of the application at each revision. */
  async read(db: Client<Uint8Array>): Promise<number> {
    const { revision: last } = await db.read('any')
    if (last === this.revision) return last
    for await (const { revision, changes } of db.watch({
      prefix: '',
      fromRevision: this.revision + 1,
      lost: 'throw',
      progress: 50
    })) {
      const entries = changes.map(({ entry }) => entry)
      const removedRuns = this.#removedRuns(changes)
      for (const { key, value } of entries)
        assign(this.#stored, key, value === null ? undefined : Buffer.from(value).toString())
      const isUndo = entries.some(({ key }) => key.includes('stretto-undo'))
      const isClaim = entries.some(({ key, value }) => value !== null && isClaimKey(key.slice(queuePrefix.length)))
      const state = visibleState(this.#stored)
      for (const key of new Set([...state.keys(), ...this.state.keys(), ...removedRuns])) {
        const [before, after] = [this.state.get(key), state.get(key)]
        if (before !== after || removedRuns.includes(key) || entries.some(entry => entry.key === key))
          this.writes.push({ revision, key, before, after, by: isUndo ? 'undo' : isClaim ? 'worker' : 'application' })
        else if (!isUndo && endsDelay(key, changes)) this.promotions.push({ revision, key })
      }
      checkBookings(state)
      this.state = state
      this.revision = revision
      if (revision >= last) break
    }
    return this.revision
  }

  /** The state if these writes had never been made, and no undo had run. The total is changed only by increments. */
  replayWithout(dropped: ReadonlySet<RecordedWrite>): Map<string, string> {
    const state = new Map<string, string>()
    for (const { key, before, after } of this.writes.filter(write => write.by !== 'undo' && !dropped.has(write)))
      assign(
        state,
        key,
        key === totalKey ? String(Number(state.get(key) ?? 0) + Number(after) - Number(before ?? 0)) : after
      )
    return state
  }

  /** Unlike a completion, the removal of a running job notifies its worker. A completed job has an empty record. */
  #removedRuns(changes: readonly Change<Uint8Array>[]): string[] {
    return changes.flatMap(change => {
      const name = change.entry.key.slice(queuePrefix.length)
      if (change.type === 'put') return name.startsWith('cancel/') ? `job/${name.split('/').at(-1)}` : []
      const isCompleted = name.startsWith('job/') && this.#stored.get(change.entry.key) === ''
      return isCompleted && change.cause !== 'expired' ? name : []
    })
  }
}

export function removesOnlyRun({ key, before, after }: RecordedWrite): boolean {
  return key.startsWith('job/') && before === undefined && after === undefined
}

function endsDelay(job: string, changes: readonly Change<Uint8Array>[]): boolean {
  return changes.some(
    ({ type, entry: { key } }) =>
      type === 'delete' &&
      key.startsWith(`${queuePrefix}due+`) &&
      job === `job/${idOfPosition(key.slice(queuePrefix.length))}`
  )
}

function visibleState(stored: ReadonlyMap<string, string>): Map<string, string> {
  const state = new Map([...stored].filter(([key]) => !key.includes('\0')))
  const queue = new Map(
    [...stored].flatMap(([key, value]) => (key.startsWith(queuePrefix) ? [[key.slice(queuePrefix.length), value]] : []))
  )
  const keys = [...queue.keys()]
  const positions = keys.filter(key => /^(?:due[/+]|line\/)/.test(key))
  const records = keys.filter(key => key.startsWith('job/') && queue.get(key) !== '')
  const placed = [...positions, ...keys.filter(isClaimKey)].map(key => `job/${idOfPosition(key)}`)
  equal(placed.toSorted().join(), records.toSorted().join(), 'each job has a record and one position or claim')
  for (const key of [...positions, ...keys.filter(isReplacementKey)]) {
    const name = `job/${idOfPosition(key)}`
    const { data } = decodeJob(Buffer.from(queue.get(isReplacementKey(key) ? key : name)!))!
    state.set(name, Buffer.from(data).toString())
  }
  return state
}

function checkBookings(state: ReadonlyMap<string, string>): void {
  let guests = 0
  for (const [key, value] of [...state].filter(([key]) => key.startsWith('bookings/'))) {
    ok(Number(key.slice('bookings/'.length)) <= Number(state.get(counterKey)), `the counter would issue ${key} again`)
    guests += bookingIn(value).guests
  }
  equal(Number(state.get(totalKey) ?? 0), guests, 'the total agrees with the bookings')
}

function assign(state: Map<string, string>, key: string, value: string | undefined): void {
  if (value === undefined) state.delete(key)
  else state.set(key, value)
}
