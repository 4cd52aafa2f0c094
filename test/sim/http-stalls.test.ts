// The timeouts of a node limit the wait of HTTP calls if a surplus has caused them, and not if a stall has.
import { EventEmitter } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Patience } from '../../lib/base/patience.ts'
import { MachineClient } from '../../lib/client/machine-client.ts'
import { defineMachine, machineClient } from '../../lib/machine/machine.ts'
import { MachineRelease } from '../../lib/machine/run/release.ts'
import { observeOutcome } from '../../lib/server/http/call-outcomes.ts'
import { Load } from '../tools/scoreboard/testbed/load.ts'
import { onTestbed, type Testbed } from '../tools/scoreboard/testbed/testbed.ts'

type Call = () => Promise<void>
type Offer = (load: Load, call: Call, testbed: Testbed) => Promise<Load>

const workMs = 25
const [stallsAt, stallMs] = [2_000, 6_000]

/** Offers commands through a client like that behind HTTP, to a node that stalls once. No connection ever closes. */
async function aroundStall(hasLimit: boolean, offer: Offer): Promise<Load> {
  let load!: Load
  await onTestbed({ nodes: 'A' }, async testbed => {
    const machine = defineMachine({ state: {}, commands: { work: () => testbed.cpu.spend(workMs) } })
    await testbed.start(new MachineRelease(machine))
    const clock = { now: () => testbed.now }
    const patience = { query: new Patience(clock), call: new Patience(clock) }
    const shared = { isShared: true, ...(hasLimit && { queueLimit: patience }) }
    const channel = testbed.createClient('A', ({ parts }, to) => new MachineClient({ ...parts, ...shared }, to, {}))
    const { work } = machineClient<typeof machine>(channel).call
    for (let warmUps = 0; warmUps < 10; warmUps++) await work()
    const call: Call = async () => {
      const response = Object.assign(new EventEmitter(), { headersSent: true, statusCode: 503 })
      const request = { method: 'POST' } as IncomingMessage
      observeOutcome(request, response as unknown as ServerResponse, '/v1/call/work', patience, clock)
      await work()
        .then(() => (response.statusCode = 200))
        .finally(() => response.emit('close'))
    }
    void testbed.sleep(stallsAt).then(() => testbed.cpu.spend(stallMs, testbed.leader.processRun!))
    load = await offer(new Load(testbed), call, testbed)
    return {}
  })(1)
  return load
}

const patientCallers: Record<string, Offer> = {
  'arrivals at half of the capacity': (load, call) => load.arrivals(500 / workMs, 16_000, call),
  '60 workers': (load, call) => load.callers(60, call).stop(16_000)
}

for (const [name, offer] of Object.entries(patientCallers))
  t.test(`${name} lose no more calls to a stall than without a limit`, async t => {
    const unlimited = await aroundStall(false, offer)
    t.ok(unlimited.errors.length >= 3, 'the stall causes timeouts')
    t.equal((await aroundStall(true, offer)).errors.length, unlimited.errors.length)
  })

t.test('a retry storm ends after a stall, although a proxy hides that its callers give up', async t => {
  const load = await aroundStall(true, (load, call, testbed) => {
    const giveUp = () => Promise.reject(new StrettoError('TIMED_OUT', 'the caller has given up'))
    const attempt: Call = () => Promise.race([call(), testbed.sleep(1_000).then(giveUp)])
    return load.arrivals(500 / workMs, 18_000, () => attempt().catch(attempt).catch(attempt))
  })
  const rate = load.rate(stallsAt + stallMs + 5_000, 18_000)
  t.ok(rate >= (0.9 * 500) / workMs, `${rate} calls a second succeed`)
})
