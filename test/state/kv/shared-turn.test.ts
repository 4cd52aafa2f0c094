// All long reads of a node share one turn, and stop reading when their callers have left.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { ReadRequest } from '../../../lib/protocol/kv/queries.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import { RangeCursor } from '../../../lib/storage/lsm/range-cursor.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { packReadRequest } from '../../helpers/machine/pack-read-request.ts'
import { bytes, put } from './harness.ts'

const keys = Array.from({ length: 4_000 }, (_, at) => `k${at}`)
const story = new HistoryHarness()
for (const value of ['old', 'new']) {
  story.apply(keys.map(key => put(key, value)))
  story.flush()
}
const past = 1 + keys.length

/** Each row takes 10 microseconds. */
let rows = 0
const nextOrDeleted = Reflect.get(RangeCursor.prototype, 'nextOrDeleted')
RangeCursor.prototype.nextOrDeleted = function () {
  rows++
  story.harness.time.now += 0.01
  return nextOrDeleted.call(this)
}
t.teardown(() => Object.assign(RangeCursor.prototype, { nextOrDeleted }))

const longReads: Readonly<Record<string, readonly ReadRequest[]>> = {
  'a count': [{ op: 'count', from: bytes('k'), to: null }],
  'a count of the past': [{ op: 'count', from: bytes('k'), to: null, atRevision: past }],
  'many gets of the past': keys.map(key => ({ op: 'get', key: bytes(key), atRevision: past }))
}

for (const [name, requests] of Object.entries(longReads)) {
  void t.test(`${name}: twenty callers delay a write no longer than one, and the reads end with them`, t => {
    const rowsDuringWrite = (callers: number): number => {
      let reason: Error | null = null
      const errors: (Error | null)[] = []
      const request = pack(requests.map(packReadRequest))
      const before = rows
      for (let caller = 0; caller < callers; caller++)
        story.machine.query(
          request,
          error => errors.push(error),
          0,
          null,
          () => reason
        )
      story.harness.time.until(() => rows > before + 600 * callers)
      const begun = rows
      story.apply([put('other', '')])
      const waited = rows - begun
      reason = new StrettoError('TIMED_OUT', 'the caller has left')
      story.harness.time.until(() => errors.length === callers)
      t.strictSame(errors, new Array(callers).fill(reason))
      t.equal(rows, begun + waited, 'no row is read afterwards')
      t.equal(story.machine.openScans, 0)
      return waited
    }
    const [one, many] = [rowsDuringWrite(1), rowsDuringWrite(20)]
    t.ok(many <= 2 * Math.max(one, 400), `${many} rows, and ${one} with one caller`)
    t.end()
  })
}

for (const statesTimeout of [true, false]) {
  void t.test(
    `a rush of counts whose callers ${statesTimeout ? 'time out' : 'cancel'} is answered at full rate`,
    async t => {
      const { time } = story.harness
      const env = time.env('callers')
      const timeoutMs = 400
      const ends: { readonly to: string; readonly at: number; readonly code: string | undefined }[] = []
      const count = (to: string): void => {
        const deadline = time.now + timeoutMs
        story.machine.query(
          pack([packReadRequest({ op: 'count', from: bytes('k'), to: bytes(to) })]),
          error => ends.push({ to, at: time.now, code: (error as StrettoError | null)?.code }),
          0,
          null,
          () => (time.now >= deadline ? new StrettoError('TIMED_OUT', 'the caller has left') : null),
          statesTimeout ? deadline : Infinity
        )
      }
      let start = time.now
      count('l')
      time.until(() => ends.length === 1)
      const countMs = time.now - start
      start = time.now
      for (let ms = 0; ms < 10 * timeoutMs; ms += countMs / 3) env.after(ms, () => ['l', 'k1'].forEach(count))
      time.run(12 * timeoutMs)
      const late = ends.filter(({ to, at }) => to === 'l' && at > start + 6 * timeoutMs && at <= start + 10 * timeoutMs)
      const share = (late.filter(({ code }) => code === undefined).length * countMs) / (4 * timeoutMs)
      t.ok(share > 0.8, `${share.toFixed(2)} of the capacity`)
      t.strictSame(new Set(late.map(({ code }) => code)), new Set([undefined, 'OVERLOADED']))
      for (let calls = 0; calls < 8; calls++) count('m')
      time.run(timeoutMs)
      t.strictSame(
        ends.filter(({ to, code }) => to !== 'l' && code !== undefined),
        [],
        'short counts and a later burst succeed'
      )
      t.equal(story.machine.openScans, 0)
    }
  )
}
