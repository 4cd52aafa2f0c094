// Leases that a client keeps alive: the times of renewals, their number, and when a lease counts as lost.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import type { AutoRenewedLease } from '../../../lib/client/lock/lease.ts'
import { LeaseGuard } from '../../../lib/client/lock/lease-guard.ts'
import { type LeaseClient, Leases } from '../../../lib/client/lock/leases.ts'
import { ttlOf } from '../../../lib/client/request-options.ts'
import type { ResultDecoder } from '../../../lib/client/write/result-decoders.ts'
import { commandOp, ttlMsMax } from '../../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, pack } from '../../../lib/protocol/msgpack.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

// The client prints each loss for which a test has taken no signal.
t.capture(console, 'error')

/** The session, played by hand: commands are answered after a while, or not at all. */
class Harness {
  readonly time = new VirtualTime()
  readonly leases: Leases
  /** What was asked, with the time. */
  readonly asked: {
    readonly at: number
    readonly op: number
    readonly ids: readonly number[]
    readonly urgent: boolean
  }[] = []
  latencyMs = 10
  /** Leases that the cluster does not have. */
  readonly gone = new Set<number>()
  /** Leases that the user may not renew: a command with one of them is refused as a whole. */
  readonly forbidden = new Set<number>()
  /** Nothing is answered. */
  cut = false
  /** All is refused. */
  refuses = false
  /** That of the last renewal. */
  signal: AbortSignal | undefined
  /** How long the computer has slept. */
  sleptMs = 0
  #last = 0

  constructor() {
    const env = { ...this.time.env('client'), sleptMs: () => this.sleptMs }
    const session = {
      attempt: async <T>(call: () => Promise<T>) => await call(),
      continueCall: async <T>(step: () => Promise<T>) => await step(),
      deadline: () => env.now() + 5_000,
      sendWrite: (writing: Writing, options: { readonly timeout?: number | string }) =>
        this.#send(writing, options, false),
      sendUrgent: (
        writing: Writing,
        options: { readonly timeout?: number | string; readonly signal?: AbortSignal }
      ) => {
        this.signal = options.signal
        return this.#send(writing, options, true)
      },
      sendRead: () => Promise.reject(new Error('nothing is read here'))
    }
    this.leases = new Leases(session as unknown as LeaseClient, env)
  }

  #send(
    writing: Writing,
    { timeout = 5_000 }: { readonly timeout?: number | string },
    urgent: boolean
  ): Promise<unknown> {
    const [op, ...fields] = writing.command as [number, ...number[]]
    const env = this.time.env('session')
    this.asked.push({ at: env.now(), op, ids: fields, urgent })
    return new Promise((resolve, reject) => {
      if (this.cut) {
        const late = new StrettoError('TIMED_OUT', 'no answer', { fate: 'unknown' })
        return void env.after(Number(timeout), () => reject(late))
      }
      env.after(this.latencyMs, () => {
        if (this.refuses) reject(new StrettoError('UNAVAILABLE', 'not now'))
        else if (op === commandOp.grant) resolve(writing.read(2, pack([++this.#last, fields[0]!])))
        else if (op === commandOp.renew && fields.some(id => this.forbidden.has(id)))
          reject(new StrettoError('PERMISSION_DENIED', 'not yours'))
        else if (op === commandOp.renew)
          resolve(writing.read(2, pack(fields.map(id => (this.gone.has(id) ? -1 : 3_000)))))
        else if (this.gone.has(fields[0]!)) reject(new StrettoError('LEASE_NOT_FOUND', 'gone'))
        else resolve(writing.read(2, pack([0])))
      })
    })
  }

  /** Time passes, and promises settle in between. */
  async pass(ms: number): Promise<void> {
    for (let passed = 0; passed < ms; passed += 5) {
      this.time.run(5)
      await new Promise(resolve => setImmediate(resolve))
    }
  }

  async grant(ttl = 3_000): Promise<AutoRenewedLease> {
    const granting = this.leases.grant({ ttl })
    await this.pass(this.latencyMs + 10)
    return (await granting) as AutoRenewedLease
  }

  get renewals() {
    return this.asked.filter(({ op }) => op === commandOp.renew)
  }
}

interface Writing {
  readonly read: ResultDecoder
  readonly command: MsgpackValue
}

t.test('a lease is renewed after each third of its ttl', async t => {
  const harness = new Harness()
  const lease = await harness.grant()
  t.match(lease, { id: 1, ttl: 3_000 })
  await harness.pass(10_000)
  t.ok(
    harness.renewals.every(({ urgent }) => urgent),
    'they wait behind no other write'
  )
  t.same(
    harness.renewals.map(({ at }) => Math.round(at / 100)),
    [10, 20, 30, 40, 50, 60, 70, 80, 90, 100]
  )
  t.notOk(lease.lost.aborted)
  t.ok(lease.remaining > 1_500)
})

t.test('the leases of a client are renewed with one command', async t => {
  const harness = new Harness()
  for (let number = 0; number < 5; number++) await harness.grant()
  await harness.pass(5_000)
  t.ok(harness.renewals.length <= 6, `${harness.renewals.length} commands`)
  t.same(harness.renewals.at(-1)!.ids, [1, 2, 3, 4, 5])
})

t.test('a lease counts as lost before it can expire, measured from the sending of the last renewal', async t => {
  const harness = new Harness()
  const lease = await harness.grant()
  await harness.pass(1_500)
  const [renewal] = harness.renewals
  harness.cut = true
  let lostAt = 0
  lease.lost.addEventListener('abort', () => (lostAt = harness.time.now))
  await harness.pass(4_000)
  t.ok(lostAt > 0 && lostAt < renewal!.at + 3_000, `lost at ${lostAt}, asked for at ${renewal!.at}`)
  t.ok(lostAt > renewal!.at + 2_500, 'and not long before')
  t.equal(lease.remaining, 0)
  t.match(lease.lost.reason, { code: 'LEASE_NOT_FOUND', fate: 'unknown' })
  const asked = harness.asked.length
  await harness.pass(10_000)
  t.equal(harness.asked.length, asked, 'nobody renews what is lost')
})

t.test('a loss is noticed right after the process stalled or the computer slept', async t => {
  const harness = new Harness()
  const [stalled, slept] = [await harness.grant(), await harness.grant(60_000)]
  const locks = [stalled, slept].map(lease => new LeaseGuard(lease, new Uint8Array(1), 1))
  for (const lock of locks) lock.check()
  // No timer has had its turn yet.
  harness.time.now += 3_000
  t.throws(() => locks[0]!.check(), { code: 'LOCK_LOST' })
  t.ok(locks[0]!.signal.aborted)
  t.match(stalled, { remaining: 0, lost: { aborted: true } })
  locks[1]!.check()
  harness.sleptMs = 60_000
  t.throws(() => locks[1]!.check(), { code: 'LOCK_LOST' })
  t.ok(locks[1]!.signal.aborted)
  await harness.pass(5_000)
  t.notOk(
    harness.renewals.some(({ ids }) => ids.includes(slept.id)),
    'it is not renewed, so that it expires for others, too'
  )
})

t.test('a lock is reported as lost soon after the computer was asleep for longer than its lease', async t => {
  const harness = new Harness()
  const lease = await harness.grant(60_000)
  const lock = new LeaseGuard(lease, new Uint8Array(1), 1)
  await harness.pass(5_000)
  harness.sleptMs = 3_600_000
  await harness.pass(1_100)
  t.match(lock.signal, { aborted: true, reason: { code: 'LOCK_LOST' } })
})

t.test('a ttl may be as long as the cluster allows', async t => {
  const harness = new Harness()
  const days = 86_400_000
  for (const [ttl, ms] of [
    ['30d', 30 * days],
    ['1440h', 60 * days],
    [90 * days, 90 * days],
    [Number.POSITIVE_INFINITY, ttlMsMax]
  ] as const) {
    t.equal(ttlOf(ttl), ms)
  }
  const lease = await harness.grant(60 * days)
  t.equal(lease.ttl, 60 * days)
  t.notOk(lease.lost.aborted)
  for (const wrong of [999, '10', 'x', Number.NaN]) t.throws(() => ttlOf(wrong), { code: 'BAD_REQUEST' })
})

t.test('a failed renewal is retried', async t => {
  const harness = new Harness()
  const lease = await harness.grant()
  harness.refuses = true
  await harness.pass(1_500)
  harness.refuses = false
  t.ok(harness.renewals.length > 3)
  await harness.pass(4_000)
  t.notOk(lease.lost.aborted)
})

t.test('a lease that the cluster does not know is lost at once', async t => {
  const harness = new Harness()
  const [one, other] = [await harness.grant(), await harness.grant()]
  harness.gone.add(one.id)
  await harness.pass(1_100)
  t.ok(one.lost.aborted)
  t.notOk(other.lost.aborted)
  await harness.pass(2_000)
  t.same(harness.renewals.at(-1)!.ids, [other.id])
})

t.test('a lease that the user may no longer renew does not end the others', async t => {
  const harness = new Harness()
  const [forbidden, ...others] = [await harness.grant(), await harness.grant(), await harness.grant()]
  harness.forbidden.add(forbidden.id)
  await harness.pass(10_000)
  t.ok(forbidden.lost.aborted)
  t.same(
    others.map(({ lost }) => lost.aborted),
    [false, false]
  )
  t.same(harness.renewals.at(-1)!.ids, [2, 3], 'they share a command again')
  t.equal(harness.renewals.filter(({ ids }) => ids.includes(forbidden.id)).length, 2, 'the refusal is final')
})

t.test('revoke aborts `lost` first, and succeeds for a lease that has ended', async t => {
  const harness = new Harness()
  const lease = await harness.grant()
  const revoking = lease.revoke()
  t.ok(lease.lost.aborted)
  await harness.pass(20)
  await revoking
  const other = await harness.grant()
  harness.gone.add(other.id)
  const disposing = other[Symbol.asyncDispose]()
  await harness.pass(20)
  await disposing
  await harness.pass(5_000)
  t.equal(harness.renewals.length, 0)
  const revoked = t.rejects(harness.leases.revoke(other), { code: 'LEASE_NOT_FOUND' })
  await harness.pass(20)
  await revoked
})

t.test('closing the client ends all leases and leaves no timer', async t => {
  const harness = new Harness()
  const lease = await harness.grant()
  harness.leases.close()
  t.match(lease.lost, { aborted: true, reason: { code: 'STOPPED' } })
  harness.leases.releaseAll(() => {})
  await harness.pass(5_000)
  t.equal(harness.renewals.length, 0)
})

t.test('a lease that is granted while the client closes is lost at once', async t => {
  const harness = new Harness()
  const granting = harness.leases.grant({ ttl: 3_000 })
  harness.leases.close()
  await harness.pass(20)
  t.match((await granting).lost, { aborted: true, reason: { code: 'STOPPED' } })
  await harness.pass(5_000)
  t.equal(harness.renewals.length, 0)
})

t.test('a lease whose grant was answered late is renewed before it is returned', async t => {
  const harness = new Harness()
  harness.latencyMs = 2_900
  const granting = harness.leases.grant({ ttl: 3_000 })
  harness.latencyMs = 10
  await harness.pass(2_930)
  t.ok((await granting).remaining > 2_600)
  t.equal(harness.renewals.length, 1)
})

t.test('the renewal after a late answer does not extend the timeout of the call', async t => {
  const harness = new Harness()
  harness.latencyMs = 4_000
  const granting = harness.leases.grant({ ttl: 10_000 })
  harness.cut = true
  let isSettled = false
  void granting.then(() => (isSettled = true))
  await harness.pass(4_900)
  t.equal(harness.renewals.length, 1)
  t.notOk(isSettled)
  await harness.pass(150)
  t.ok(isSettled, 'the timeout is 5 s')
  t.ok((await granting).remaining > 0)
})

t.test('invalid and too short ttls', async t => {
  const harness = new Harness()
  await t.rejects(harness.leases.grant({ ttl: 999 }), { code: 'BAD_REQUEST', fate: 'not-applied' })
  await t.rejects(harness.leases.grant({ ttl: 'soon' }), { code: 'BAD_REQUEST' })
  await t.rejects(harness.leases.revoke(0), { code: 'BAD_REQUEST' })
  await t.rejects(harness.leases.grant({ ttl: 5_000, tll: 1 } as never), { code: 'BAD_REQUEST' })
  t.same(harness.asked, [])
})

t.test('a client that closes does not wait for the renewal of a long lease', async t => {
  const harness = new Harness()
  await harness.grant(60_000)
  harness.cut = true
  await harness.pass(20_100)
  t.equal(harness.signal?.aborted, false)
  harness.leases.close()
  harness.leases.releaseAll(() => {})
  t.match(harness.signal?.reason, { code: 'STOPPED' })
})
