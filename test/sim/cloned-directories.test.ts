// Clones of the data directory of a member start and stop in any order, some at the same time, and nothing
// acknowledged is lost.
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { ClonedDirectories } from '../helpers/sim/cloned-directories.ts'
import { scenario as onlyVoterReturns } from './scenarios/deploys/only-voter-returns-without-restart.ts'

const seeds = Math.min(1_000, Number(process.env['FC_RUNS'] ?? 25))
const steps = 25
const clonesMax = 4

/**
 * Clones of n2, and clones of those, are made of running and of stopped members. n3 is missing at times, n1 restarts.
 * In the end one of the clones is left, with n1 and n3.
 */
async function run(seed: number): Promise<void> {
  const random = new Random(seed, 'steps')
  const scene = new ClonedDirectories(seed)
  const clones = [scene.machine('n2')]
  const toggle = (node: SimNode): void => {
    if (node.processRun === null) node.start()
    else node.crash(random.chance(0.5) ? 'killed' : 'power')
  }
  const restart = (node: SimNode): void => {
    node.crash('killed')
    node.start()
  }
  await scene.write()
  for (let step = 0; step < steps; step++) {
    const one = clones[random.below(clones.length)]!
    const action = random.below(12)
    if (action < 3) scene.beginWrite()
    else if (action < 5 && clones.length <= clonesMax) clones.push(scene.clone(one, `copy${clones.length}`))
    else if (action < 10) toggle(one)
    else if (action < 11) toggle(scene.machine('n3'))
    else restart(scene.machine('n1'))
    await scene.pass(random.below(random.chance(0.25) ? 6_000 : 300))
  }
  for (const each of clones) each.crash('killed')
  const last = clones[random.below(clones.length)]!
  last.start()
  scene.machine('n3').start()
  await scene.write()
  await scene.checkNothingLost(['n1', last.host, 'n3'])
}

t.test('clones of a directory run in any order, and nothing acknowledged is lost', async t => {
  for (let seed = 1; seed <= seeds; seed++) {
    try {
      await run(seed)
    } catch (error) {
      t.fail(`seed ${seed}: ${(error as Error).message}`)
    }
  }
  t.ok(seeds > 0)
})

t.test('of two voters, a refused clone takes the place of the other one once that has stopped', async t => {
  const scene = new ClonedDirectories(3, ['n1', 'n2'])
  await scene.write()
  const n2 = scene.machine('n2')
  const clone = scene.clone(n2, 'copy')
  clone.start()
  await scene.pass(5_000)
  n2.crash('killed')
  clone.crash('killed')
  clone.start()
  await scene.checkNothingLost(['n1', 'copy'])
  clone.crash('killed')
  n2.start()
  await scene.checkNothingLost(['n1', 'n2'])
  t.ok(scene.leader)
})

t.test('of two voters, an older clone returns that has the longer log', async t => {
  const scene = new ClonedDirectories(1, ['n1', 'n2'])
  await scene.write()
  const leader = scene.leader!
  const other = scene.machine(leader.host === 'n1' ? 'n2' : 'n1')
  other.crash('killed')
  scene.beginWrite()
  await scene.pass(100)
  leader.crash('killed')
  const clone = scene.clone(leader, 'copy')
  leader.start()
  other.start()
  const isKnown = (): boolean => {
    const boot = leader.runtime?.metadataStore.metadata.bootNumber
    return other.runtime?.metadataStore.metadata.peerStarts.some(start => start.boot === boot) === true
  }
  await scene.until('the members are connected', isKnown)
  await scene.pass(20)
  leader.crash('killed')
  clone.start()
  await scene.checkNothingLost([other.host, 'copy'])
  t.ok(scene.leader)
})

t.test('a directory from the time when its member was the only voter does not lead beside the cluster', async t => {
  for (let seed = 1; seed <= 10; seed++) await t.resolves(onlyVoterReturns(seed), `seed ${seed}`)
})
