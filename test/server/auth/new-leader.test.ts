// While users are disabled, only the leader checks a write. A new leader must first learn the latest roles.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Client } from '../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../lib/sim/node/machines.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import { drainPromises } from '../../../lib/sim/world/drain-promises.ts'
import { Scenario } from '../../helpers/sim/scenario.ts'

t.test('a new leader refuses a write whose role its predecessor has revoked', async t => {
  const scene = new Scenario({ seed: 1, nodes: 3, machine: keyValueMachines })
  const first = await scene.elect()
  const settle = async <Result>(call: Promise<Result>): Promise<Result> => {
    let isSettled = false
    void Promise.allSettled([call]).then(() => (isSettled = true))
    await drainPromises()
    await scene.until('IL5', 'a call has a result', () => isSettled)
    return await call
  }
  const connect = (process: number, token?: string): Client => {
    const caller = new SimulatedCaller(scene.cluster, process)
    return new Client<string>(caller.parts, caller.endpoints, { timeout: 20_000, token })
  }
  const admin = connect(1)
  await settle(admin.auth.addUser('eve', null))
  await settle(admin.auth.addRole('writer'))
  await settle(admin.auth.grantPermission('writer', 'readwrite', { prefix: 'a/' }))
  await settle(admin.auth.grantRole('eve', 'writer'))
  const eve = connect(2, await settle(admin.auth.createToken('e', { user: 'eve' })))
  await settle(eve.put('a/key', 'allowed'))
  await scene.awaitConvergence()

  // The followers store the revocation, but learn that it is committed only from the first commit of the next leader.
  const revocation = first.node!.raft.status.last.index + 1
  scene.hold(({ message }) => message.kind === 'append' && message.commit >= revocation)
  await settle(admin.auth.revokeRole('eve', 'writer'))
  first.crash('killed')
  scene.hold(({ message }) => message.kind === 'append-reply' && message.match > revocation)
  const outcome = eve.put('a/key', 'forbidden').catch(({ code }: StrettoError) => code)
  await drainPromises()
  await scene.until('IL1', 'another node leads', () => scene.cluster.leader !== null)
  await scene.pass(300)
  t.ok(scene.cluster.leader!.node!.applied < revocation, 'the new leader still has the role')
  scene.letAllPass()

  t.equal(await settle(outcome), 'PERMISSION_DENIED')
  t.equal((await settle(admin.get('a/key')))?.value, 'allowed')
})
