// A machine of either kind ends a retry storm, and loses no call of a burst that fits into its timeout.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { floods } from '../tools/scoreboard/scenarios/floods.ts'
import { storms } from '../tools/scoreboard/scenarios/storms.ts'
import { concurrently } from '../tools/scoreboard/testbed/load.ts'
import { onTestbed } from '../tools/scoreboard/testbed/testbed.ts'
import { startWorkingMachine } from '../tools/scoreboard/testbed/working-machine.ts'

const [seed] = freshSeeds(1) as [number]

for (const [name, scenario] of Object.entries(storms).filter(([each]) => each.endsWith('-60')))
  t.test(name, async t => {
    const { value, ideal } = Object.values(await scenario(seed))[0]!
    t.ok(value >= (name.includes('pause') ? 0.9 : 0.8) * ideal!, `${value} of ${ideal} calls a second succeed`)
  })

for (const kind of ['defined', 'deterministic'] as const)
  for (const route of ['command', 'query'] as const)
    for (const [count, timeoutMs] of [
      [36, 1_000],
      [45, 180_000]
    ] as const)
      t.test(`${kind}: ${count} times a ${route} fit into ${timeoutMs} ms`, async t => {
        const workMs = timeoutMs === 1_000 ? 25 : 1_500
        await onTestbed({ nodes: 'A' }, async testbed => {
          const connect = await startWorkingMachine(testbed, kind)
          const sends = await concurrently(count, async () => (await connect('A'))[route])
          for (let warmUps = 0; warmUps < 5; warmUps++) await sends[0]!(workMs)
          const outcomes = await Promise.allSettled(sends.map(send => send(workMs, timeoutMs)))
          t.strictSame(
            outcomes.filter(({ status }) => status === 'rejected'),
            []
          )
          return {}
        })(seed)
      })

t.test('a burst of cheap commands shares one commit, also in a deterministic machine', async t => {
  await onTestbed({ roundTripMs: 80 }, async testbed => {
    const { command, query } = await (await startWorkingMachine(testbed, 'deterministic'))('A')
    // A costly query that has ended says nothing about the commands.
    await query(5)
    await command(0)
    const begunAt = testbed.now
    await concurrently(100, () => command(0))
    t.ok(testbed.now - begunAt < 160, `it has taken ${testbed.now - begunAt} ms`)
    return {}
  })(seed)
})

t.test('when cheap commands turn costly, calls succeed again as soon as the log is executed', async t => {
  const figures = await floods['deterministic-overload-by-160-callers']!(seed)
  const { value, ideal } = figures['costly: calls a second']!
  t.ok(value >= 0.8 * ideal!, `${value} of ${ideal} calls a second succeed`)
})

t.test('followers that are slower than their leader delay a failover by less than 5 s', async t => {
  const figures = await floods['slow-followers']!(seed)
  t.ok(figures['failover, ms']!.value < 5_000, `it has taken ${figures['failover, ms']!.value} ms`)
})

t.test('a slow learner and a slow minority do not slow the leader', async t => {
  const { value, ideal } = (await floods['slow-follower-and-learner']!(seed))['calls a second']!
  t.ok(value >= 0.8 * ideal!, `${value} of ${ideal} calls a second succeed`)
})

t.test('calls that wait for an index make no other read of their client fail or wait', async t => {
  const figures = await floods['reads-beside-waiting-searches']!(seed)
  t.strictSame([figures['failures']!.value, figures['median read, ms']!.value < 100], [0, true])
})
