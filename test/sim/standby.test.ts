// Instances beyond the maximum number of members are ready as clients, and take over when the members stop.
// `INSTANCES=100 npm test -- test/sim/standby` uses the real limit instead of a small one, and takes minutes.
import { t } from 'tap'
import { nodeLimits } from '../../lib/node/limits.ts'
import { Fleet } from '../helpers/sim/platform/fleet.ts'
import { firstRelease, type Instance } from '../helpers/sim/platform/instance.ts'
import { runPlatform } from '../helpers/sim/platform/platform.ts'
import { plainCase } from '../helpers/sim/platform/steps.ts'

const instances = Number(process.env['INSTANCES'] ?? 6)
const membersMax = instances > nodeLimits.membersMax ? nodeLimits.membersMax : 4
const steps = [{ kind: 'blue-green', rollbackAfterMs: null }] as const

t.test('ephemeral voters wait for the standbys too', async t => {
  const { violation } = await runPlatform(plainCase(2, steps, { instances: 5, membersMax: 4, isEphemeral: true }))
  t.equal(violation, null)
})

t.test('the standbys reach a leader that is elected while all members stop', async t => {
  const fast = { voters: 5, instances: 6, membersMax: 6, syncMsMax: 10, delayMsMax: 1 }
  t.equal((await runPlatform(plainCase(5397, steps, fast))).violation, null)
})

/** Three members that are a full cluster, and three standbys. */
async function withStandbys() {
  const fleet = new Fleet(plainCase(1, [], { membersMax: 3 }))
  const start = async (): Promise<Instance[]> => {
    const started: Instance[] = []
    while (started.length < 3) started.push(await fleet.create(firstRelease))
    await fleet.cluster.runAsync(60_000, () => started.every(({ wasReady }) => wasReady))
    return started
  }
  return { fleet, members: await start(), standbys: await start() }
}

t.test('the stopping voters wait for standbys that are slow', async t => {
  const { fleet, members, standbys } = await withStandbys()
  for (const { node } of standbys) node.stall(10_000)
  fleet.terminate(members)
  await fleet.cluster.runAsync(30_000)
  t.ok(standbys.some(({ node }) => node === fleet.cluster.leader))
})

t.test('standbys do not create an empty cluster when all members are lost', async t => {
  const { fleet, members, standbys } = await withStandbys()
  for (const member of members) fleet.vanish(member)
  await fleet.cluster.runAsync(60_000)
  for (const { readiness } of standbys)
    t.match(readiness, { ready: false, reasons: [/^waiting for cluster \w+, as its client/] })
})

t.test('a blue/green deploy loses no write although every new instance is only a client', { timeout: 0 }, async t => {
  const { violation, lines } = await runPlatform(plainCase(1, steps, { instances, membersMax }))
  t.equal(violation, null)
  const beforeStops = lines.slice(
    0,
    lines.findIndex(line => line.endsWith('gets SIGTERM'))
  )
  const [, voters, learners] = /voters (.*); learners (.*)/.exec(
    beforeStops.findLast(line => line.includes('; learners'))!
  )!
  t.equal(`${voters} ${learners}`.split(' ').length, membersMax)
})
