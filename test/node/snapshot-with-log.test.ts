// A snapshot carries the memberships of its own indexes, wherever the log has changes: before its recent log, within
// it, after the state, or beyond the commit index. The checks of the simulator compare them with the committed ones.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { keyValueMachines } from '../../lib/sim/node/machines.ts'
import { incrementsOf } from '../helpers/machine/increment-proposals.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { configurationOf, Scenario } from '../helpers/sim/scenario.ts'

interface Case {
  readonly seed: number
  readonly isKeyValue: boolean
  readonly recentLogRecords: number
  /** The number of writes after each committed change. */
  readonly writes: readonly number[]
  /** The leader keeps an early snapshot for a node that is absent only briefly, so changes follow its state. */
  readonly absentMs: number
  /** A snapshot has the flushed state, which contains the changes only after a pause. */
  readonly pauseMs: number
  /** The outcome of a change that is pending during the transfer. */
  readonly pending: 'none' | 'committed' | 'lost'
}

const caseArbitrary: fc.Arbitrary<Case> = fc.record({
  seed: fc.noShrink(fc.nat()),
  isKeyValue: fc.boolean(),
  recentLogRecords: fc.constantFrom(0, 1, 2, 4, 8, 100),
  writes: fc.array(fc.nat(3), { maxLength: 3 }),
  absentMs: fc.constantFrom(0, 2_000, 2_000),
  pauseMs: fc.constantFrom(0, 1_000),
  pending: fc.constantFrom('none', 'committed', 'lost')
})

async function transferSnapshot({
  seed,
  isKeyValue,
  recentLogRecords,
  writes,
  absentMs,
  pauseMs,
  pending
}: Case): Promise<void> {
  const scene = new Scenario({ seed, nodes: 5, ...(isKeyValue && { machine: keyValueMachines }) })
  const leader = await scene.elect()
  const absent = scene.others(leader)[0]!
  const rest = scene.others(leader, absent)
  let serial = 0
  const write = (node = leader) => scene.write(node, isKeyValue ? incrementsOf(['a'], ++serial) : undefined)
  /** Each change differs from the two before it. */
  const rolesAfter = (change: number) => {
    const learners = [absent, rest[change % rest.length]!]
    return [scene.others(...learners), learners] as const
  }

  absent.crash('killed')
  await scene.pass(absentMs)
  const last = leader.log!.tail.index
  scene.boundLogs(256)
  for (let count = 0; count < 10; count++) await write()
  await scene.until('IL3', 'the log is compacted', () => leader.log!.base.index > last)
  scene.boundLogs(1_048_576)
  for (const [change, count] of writes.entries()) {
    await scene.change(leader, ...rolesAfter(change))
    for (let left = count; left > 0; left--) await write()
  }
  await scene.awaitConvergence([leader, ...rest])
  await scene.pass(pauseMs)
  const committed = configurationOf(leader)

  leader.limits.recentLogRecords = recentLogRecords
  const { commit } = leader.node!.raft.status
  scene.hold(({ message }) => message.kind === 'append' && message.blocks.some(({ first }) => first > commit))
  if (pending !== 'none') {
    scene.beginChange(leader, ...rolesAfter(writes.length))
    await scene.until('IL5', 'the change is proposed', () => configurationOf(leader) !== committed)
  }
  absent.start()
  await scene.until('IL3', 'the snapshot is installed', () => (absent.node?.applied ?? 0) > last)
  const { base } = absent.log!
  assert.deepEqual(base.membership, leader.node!.raft.membershipAt(base.index))

  if (pending === 'lost') leader.crash('killed')
  scene.letAllPass()
  const running = pending === 'lost' ? scene.others(leader) : scene.cluster.nodes
  const next = await scene.elect(running)
  await write(next)
  await scene.awaitConvergence(running)
  assert.equal(configurationOf(absent), configurationOf(next))
}

t.test('a snapshot has the right membership with changes both within its recent log and after it', async t => {
  const changes = { writes: [2, 2], pauseMs: 1_000, pending: 'lost' } as const
  await t.resolves(transferSnapshot({ seed: 1, isKeyValue: false, recentLogRecords: 100, absentMs: 2_000, ...changes }))
})

t.test('a node that installs a snapshot gets the committed memberships, and no other', async t => {
  const property = fc.asyncProperty(caseArbitrary, transferSnapshot)
  for (const seed of [1, ...freshSeeds(1)])
    await t.resolves(fc.assert(property, { seed, numRuns: 6, endOnFailure: true }))
})
