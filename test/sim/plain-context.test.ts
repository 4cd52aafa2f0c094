// A node of 0.15.0 saves the basis without `hasPlainContext`. Back on this release, it must get the flag again.
import { t } from 'tap'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { SwitchingCluster } from '../helpers/sim/switching-cluster.ts'

for (const role of ['voter', 'learner'])
  t.test(`a ${role} that has restarted gets a new basis, although no command was sent in its absence`, async t => {
    const scene = new SwitchingCluster()
    const [leader, other, returning] = scene.nodes as [SimNode, SimNode, SimNode]
    await scene.makeLeader(leader)
    if (role === 'learner') await scene.change(leader, [leader, other], [returning])
    const basisOfCommand = async () => {
      await scene.draw()
      await scene.awaitConvergence()
      return returning.replicated!.basis!
    }
    const before = await basisOfCommand()
    t.equal((await basisOfCommand()).seed, before.seed)
    scene.install(returning, 'present')
    await scene.pass(1_000)
    const after = await basisOfCommand()
    t.equal(scene.cluster.leader, leader)
    t.strictSame([after.seed === before.seed, after.hasPlainContext], [false, true])
  })
