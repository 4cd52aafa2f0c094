// The index of terms, compared with a log that keeps the term of every entry.
import fc from 'fast-check'
import { t } from 'tap'
import { defaultConfig } from '../../lib/raft/config.ts'
import { RaftCore } from '../../lib/raft/core.ts'
import { TermTrail } from '../../lib/raft/log-state.ts'
import { type LogId, logOrigin } from '../../lib/raft/types.ts'
import { keyOf, membershipOf } from '../helpers/raft/raft-cluster.ts'

/** The term of each entry; `base` is the index of the first one. */
class NaiveLog {
  terms: number[] = [0]
  base = 0

  get last(): number {
    return this.base + this.terms.length - 1
  }

  termAt(index: number): number {
    return this.terms[index - this.base] ?? -1
  }

  lastWithin(index: number, term: number): LogId | null {
    for (let at = Math.min(index, this.last); at >= this.base; at--) {
      if (this.termAt(at) <= term) return { term: this.termAt(at), index: at }
    }
    return null
  }
}

const operation = fc.oneof(
  {
    weight: 5,
    arbitrary: fc.record({
      kind: fc.constant('append' as const),
      rise: fc.nat(2),
      count: fc.integer({ min: 1, max: 4 })
    })
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant('cut' as const), position: fc.nat(1000) }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('compact' as const), position: fc.nat(1000) }) }
)

t.test('the index gives the same terms as a log that keeps them for every entry', async t => {
  fc.assert(
    fc.property(fc.array(operation, { maxLength: 40, size: 'max' }), operations => {
      const trail = new TermTrail(logOrigin, [], 0)
      const naive = new NaiveLog()
      for (const step of operations) {
        if (step.kind === 'append') {
          const term = Math.max(1, naive.terms.at(-1)! + step.rise)
          naive.terms.push(...Array.from({ length: step.count }, () => term))
          trail.append(term, naive.last)
        } else {
          const index = naive.base + (step.position % naive.terms.length)
          if (step.kind === 'cut') {
            naive.terms.length = index - naive.base + 1
            trail.truncate(index)
          } else {
            trail.compact({ term: naive.termAt(index), index })
            naive.terms.splice(0, index - naive.base)
            naive.base = index
          }
        }
        trail.check()
        compare(trail, naive)
      }
    }),
    { numRuns: Number(process.env['FC_RUNS'] ?? 300) }
  )
  t.pass('all schedules agreed')
})

function compare(trail: TermTrail, naive: NaiveLog): void {
  const agree = (a: unknown, b: unknown): void => {
    if (JSON.stringify(a) !== JSON.stringify(b)) throw new Error(`${JSON.stringify(a)} is not ${JSON.stringify(b)}`)
  }
  agree([trail.last.index, trail.last.term, trail.base.index], [naive.last, naive.terms.at(-1), naive.base])
  for (let index = Math.max(0, naive.base - 1); index <= naive.last + 1; index++) {
    agree(trail.termAt(index), naive.termAt(index))
    for (let term = 0; term <= trail.last.term + 1; term++)
      agree(trail.lastWithin(index, term), naive.lastWithin(index, term))
  }
  const restored = new TermTrail(trail.base, trail.starts, trail.last.index)
  agree(restored.starts, trail.starts)
}

t.test('`lastWithin` returns the last entry that two logs may have in common', async t => {
  // terms:                                   1 1 1 4 4 5 5 6 6 6
  const trail = new TermTrail(
    logOrigin,
    [
      { term: 1, index: 1 },
      { term: 4, index: 4 },
      { term: 5, index: 6 },
      { term: 6, index: 8 }
    ],
    10
  )
  for (const [index, term, expected] of [
    [10, 6, { term: 6, index: 10 }],
    [12, 7, { term: 6, index: 10 }],
    [10, 5, { term: 5, index: 7 }],
    [6, 5, { term: 5, index: 6 }],
    [10, 3, { term: 1, index: 3 }],
    [2, 9, { term: 1, index: 2 }],
    [10, 0, { term: 0, index: 0 }]
  ] as const) {
    t.same(trail.lastWithin(index, term), expected, `${index}@${term}`)
  }
  trail.compact({ term: 4, index: 5 })
  t.equal(trail.lastWithin(10, 3), null, 'before the base')
  t.equal(trail.lastWithin(4, 9), null)
  t.same(trail.lastWithin(5, 4), { term: 4, index: 5 })
})

t.test('impossible sequences of terms are refused', async t => {
  t.throws(
    () =>
      new TermTrail(
        logOrigin,
        [
          { term: 2, index: 1 },
          { term: 1, index: 2 }
        ],
        3
      ),
    /terms rise/
  )
  t.throws(() => new TermTrail(logOrigin, [{ term: 1, index: 2 }], 3), /begins at the base/)
  t.throws(() => new TermTrail(logOrigin, [], 3), /each record has a term/)
  t.throws(() => new TermTrail(logOrigin, [{ term: 1, index: 1 }], 0), /ends with the log/)
  const trail = new TermTrail(logOrigin, [{ term: 3, index: 1 }], 2)
  t.throws(() => trail.append(2, 3), /never fall/)
  t.throws(() => trail.append(3, 2), /ends after/)
  t.throws(() => trail.truncate(3), /within the log/)
  t.throws(() => trail.compact({ term: 2, index: 1 }), /a record of the log/)
})

t.test('the cost of a turn does not grow with the number of terms in the log', async t => {
  const costOf = (terms: number): number => {
    const starts = Array.from({ length: terms }, (_, at) => ({ term: at + 1, index: at + 1 }))
    const last = starts.at(-1)!
    const restored = {
      hardState: { term: terms, vote: null },
      base: logOrigin,
      last,
      terms: starts,
      memberships: [{ index: 0, membership: membershipOf([1, 2, 3]) }],
      acknowledged: last,
      logIntact: true,
      awaitsSnapshot: false,
      commit: 0
    }
    const core = new RaftCore({ self: keyOf(1), config: defaultConfig, seed: 1, now: 0, restored })
    const message = { kind: 'append', prev: last, blocks: [], commit: 0, round: 0, time: 0 } as const
    const envelope = { from: keyOf(2), to: keyOf(1), term: terms, message }
    const begun = process.cpuUsage()
    for (let turn = 0; turn < 500; turn++) {
      core.step({ kind: 'receive', envelope }, turn)
      core.ready()
    }
    const { user, system } = process.cpuUsage(begun)
    return user + system
  }
  costOf(10)
  const [few, many] = [costOf(10), costOf(100_000)]
  t.ok(many < 20 * few + 50_000, `${few} us with 10 terms, ${many} us with 100,000`)
})
