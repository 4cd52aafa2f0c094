// Waiting reads: one read index for all of a turn, then the applied state, then their own condition.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { PendingReads, type WaitingRead } from '../../lib/node/requests/reads.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)

interface Asked extends WaitingRead {
  readonly ends: (Error | null)[]
}

function read(options: Partial<Omit<WaitingRead, 'done'>> = {}): Asked {
  const ends: (Error | null)[] = []
  return { deadline: 100, leastIndex: 0, until: null, bytes: 10, ...options, ends, done: error => ends.push(error) }
}

t.test('the reads of a turn share a ticket and are answered when its index is applied', async t => {
  const reads = new PendingReads()
  t.equal(reads.nextTicket(0), null, 'without reads there is no ticket')
  const [first, second] = [read(), read()]
  reads.awaitReadIndex(first)
  reads.awaitReadIndex(second)
  const ticket = reads.nextTicket(0)!
  t.equal(reads.nextTicket(0), null, 'one ticket for both')
  const third = read()
  reads.awaitReadIndex(third)
  const later = reads.nextTicket(0)!
  t.not(later, ticket)
  reads.onApplied(1_000)
  t.same([first.ends, third.ends], [[], []], 'no index is known yet')
  reads.onReadIndex(ticket, 7, 0)
  reads.onApplied(6)
  t.same(first.ends, [])
  reads.onApplied(7)
  t.same([first.ends, second.ends, third.ends], [[null], [null], []])
  reads.onReadIndex(ticket, 7, 0)
  reads.onReadIndex(later, 9, 0)
  reads.onApplied(9)
  t.same([first.ends, third.ends, reads.count], [[null], [null], 0], 'once each')
})

t.test('a read can wait for an index and a condition', async t => {
  const reads = new PendingReads()
  let revision = 4
  const [far, picky] = [read({ leastIndex: 12 }), read({ until: () => revision >= 5 })]
  reads.awaitReadIndex(far)
  reads.awaitReadIndex(picky)
  reads.onReadIndex(reads.nextTicket(0)!, 10, 0)
  reads.onApplied(10)
  t.same([far.ends, picky.ends], [[], []])
  revision = 5
  reads.onApplied(11)
  t.same([far.ends, picky.ends], [[], [null]])
  reads.onApplied(12)
  t.same([far.ends, reads.count], [[null], 0])
})

t.test('a local read waits only for the state', async t => {
  const reads = new PendingReads()
  const [present, future] = [read(), read({ leastIndex: 3 })]
  reads.awaitApplied(present)
  reads.awaitApplied(future)
  t.equal(reads.nextTicket(0), null)
  reads.onApplied(2)
  t.same([present.ends, future.ends], [[null], []])
  reads.onApplied(3)
  t.same([future.ends, reads.count], [[null], 0])
})

t.test('a refused ticket is requested again, together with new reads', async t => {
  const reads = new PendingReads()
  const [first, second] = [read(), read()]
  reads.awaitReadIndex(first)
  const refused = reads.nextTicket(0)!
  reads.awaitReadIndex(second)
  reads.retry(refused)
  const next = reads.nextTicket(0)!
  reads.onReadIndex(refused, 1, 0)
  reads.retry(refused)
  reads.onApplied(5)
  t.same(first.ends, [], 'the refused ticket is worth nothing any more')
  reads.onReadIndex(next, 5, 0)
  reads.onApplied(5)
  t.same([first.ends, second.ends, reads.count], [[null], [null], 0])
})

t.test('a read started in a callback is answered in a later turn', async t => {
  const reads = new PendingReads()
  const second = read()
  reads.awaitApplied({ ...read(), done: () => reads.awaitApplied(second) })
  reads.onApplied(1)
  t.same([second.ends, reads.count], [[], 1])
  reads.onApplied(1)
  t.same([second.ends, reads.count], [[null], 0])
})

t.test('each read ends once: answered, timed out, or refused', async t => {
  const step = fc.oneof(
    fc.record({
      kind: fc.constantFrom('awaitReadIndex' as const, 'awaitApplied' as const),
      deadline: fc.nat(30),
      least: fc.nat(20)
    }),
    fc.record({ kind: fc.constantFrom('granted' as const, 'again' as const), ticket: fc.nat(8), index: fc.nat(20) }),
    fc.record({ kind: fc.constant('ticket' as const) }),
    fc.record({ kind: fc.constant('release' as const), index: fc.nat(20) }),
    fc.record({ kind: fc.constant('expire' as const), now: fc.nat(30) })
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
      const reads = new PendingReads()
      const all: Asked[] = []
      const open = (): number => all.filter(({ ends }) => ends.length === 0).length
      for (const step of steps) {
        if (step.kind === 'expire') {
          const late = all.filter(({ ends, deadline }) => ends.length === 0 && deadline <= step.now)
          if (reads.expire(step.now) !== late.length) return false
          if (late.some(({ ends }) => (ends[0] as StrettoError | null)?.code !== 'TIMED_OUT')) return false
        } else if (step.kind === 'awaitReadIndex' || step.kind === 'awaitApplied') {
          const next = read({ deadline: step.deadline, leastIndex: step.least })
          all.push(next)
          reads[step.kind](next)
        } else if (step.kind === 'granted') reads.onReadIndex(step.ticket, step.index, 0)
        else if (step.kind === 'again') reads.retry(step.ticket)
        else if (step.kind === 'ticket') reads.nextTicket(0)
        else if (step.kind === 'release') reads.onApplied(step.index)
        if (reads.count !== open()) return false
      }
      reads.refuseAll(new StrettoError('STOPPED', 'over'))
      return reads.count === 0 && all.every(({ ends }) => ends.length === 1)
    }),
    { numRuns: runs }
  )
  t.pass('for every run')
})
