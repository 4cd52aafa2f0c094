// Instances beyond the maximum number of members are ready as clients, and take over when the members stop.
// `INSTANCES=100 npm test -- test/sim/standby` uses the real limit instead of a small one, and takes minutes.
import { t } from 'tap'
import { nodeLimits } from '../../lib/node/limits.ts'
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
