// A leader that leaves on purpose repeats no short effect, serves commands meanwhile, and waits for no long effect.
import { t } from 'tap'
import { MembershipService } from '../../../lib/cluster/membership/membership-service.ts'
import { defineMachine, type EffectAttempt, effect } from '../../../lib/machine/machine.ts'
import { packAdminRequest } from '../../../lib/protocol/admin.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

const machine = defineMachine({
  state: { mail: effect<number>() },
  commands: {
    send({ state }, { count, ms }: { count: number; ms: number }) {
      for (let at = 0; at < count; at++) state.mail(ms)
    }
  }
})

async function setUp() {
  const calls: EffectAttempt[] = []
  const handler = (ms: number, attempt: EffectAttempt) => ({
    // oxlint-disable-next-line unicorn/no-thenable -- it continues in the virtual time of its process
    then(resolve: () => void) {
      const { world } = scene.cluster
      calls.push(attempt)
      world.after(ms, world.activeProcess, resolve)
    }
  })
  const effects = { mail: { handler, concurrency: 2 } }
  const scene: DefinedScenario<typeof machine> = new DefinedScenario(machine, { effects })
  const leader = await scene.elect()
  const { call } = scene.connect()
  return { scene, leader, calls, send: (count: number, ms: number) => scene.end(call.send({ count, ms })) }
}

function transfer({ env, node }: SimNode, timeoutMs: number): Promise<unknown> {
  const parts = { env: env!, runtime: () => ({ node: node! }), clusterId: () => 'unused' }
  const request = { number: 1, timeoutMs, isRetry: false, request: packAdminRequest({ op: 'transfer', id: null }) }
  return new Promise(resolve => new MembershipService({ ...parts, needsProofOfMoves: false }).handle(request, resolve))
}

for (const cause of ['stop', 'request', 'priority']) {
  t.test(`a handover by ${cause} repeats no short effect`, async t => {
    const { scene, leader, calls, send } = await setUp()
    await send(40, 900)
    await scene.pass(100)
    if (cause === 'priority') {
      const [preferred] = scene.others(leader)
      await scene.end(preferred!.stop())
      preferred!.priority = 200
      preferred!.start()
    } else await scene.end(cause === 'stop' ? leader.stop() : transfer(leader, 5_000))
    await scene.until('IL5', 'the leader leaves', () => scene.cluster.leader !== leader, 15_000)
    t.ok(calls.length < 40, 'effects are left for the successor')
    await scene.pass(20_000)
    t.strictSame([calls.length, new Set(calls.map(({ id }) => id)).size], [40, 40])
  })
}

t.test('a long effect is aborted after 3 s, and any number of deploys uses up no attempt', async t => {
  const { scene, calls, send } = await setUp()
  await send(1, 25_000)
  for (let deploy = 0; deploy < 4; deploy++) {
    await scene.pass(1_500)
    const [leader, begunAt] = [scene.cluster.leader!, scene.now]
    const stopped = leader.stop()
    await scene.pass(2_500)
    await send(0, 0)
    t.notOk(calls[deploy]!.signal.aborted, 'commands go on while the handler runs')
    await scene.end(stopped)
    t.ok(scene.now - begunAt < 3_500 && calls[deploy]!.signal.aborted)
    leader.start()
  }
  await scene.pass(1_000)
  t.equal(calls.map(({ attempt }) => attempt).join(), '1,1,1,1,1')
})

t.test('a long effect does not fail a transfer with a short timeout', async t => {
  const { scene, leader, send } = await setUp()
  await send(1, 25_000)
  await scene.pass(100)
  const begunAt = scene.now
  t.equal(await scene.end(transfer(leader, 1_000)), null)
  t.ok(scene.now - begunAt < 1_000)
})
