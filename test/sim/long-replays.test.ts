// A machine in memory that replays a long log after a crash leaves the lead to a voter that can serve, and leads if no
// other can.
import { type Test, t } from 'tap'
import { ApplyLag } from '../../lib/node/health/apply-lag.ts'
import type { SimNode } from '../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { SavingCluster, slowCounter } from '../helpers/sim/saving-cluster.ts'

const seed = freshSeeds(1)[0]!
const unsavedCommands = 400
const handOver = /far behind the log: transferring/

/** Three voters with long saves. The leader, which is the preferred one, has not saved its last commands. */
class ReplayingCluster extends SavingCluster {
  readonly #applyMs: Map<string, number>

  constructor() {
    const applyMs = new Map<string, number>()
    super(
      seed,
      [500, 100, 100],
      slowCounter(400, id => applyMs.get(id) ?? 0)
    )
    this.#applyMs = applyMs
  }

  static async start(followers: 'have saved' | 'have not saved') {
    const scene = new ReplayingCluster()
    const [leader, follower, third] = scene.cluster.nodes as [SimNode, SimNode, SimNode]
    await scene.propose('add')
    await scene.pass(25_000)
    if (followers === 'have not saved') third.crash('killed')
    for (let count = 0; count < unsavedCommands; count++) await scene.propose('add')
    await scene.pass(50_000)
    scene.lines.length = 0
    return { scene, leader, follower, third }
  }

  /** From now on, the node needs this long for the unsaved commands. */
  slowDown({ id }: SimNode, replayMs: number): void {
    this.#applyMs.set(id, replayMs / unsavedCommands)
  }

  /** Crashes all nodes, and starts the leader and `follower`, which lacks the last record and so cannot win. */
  async returnWith(follower: SimNode): Promise<void> {
    const { leader } = this
    follower.crash('killed')
    this.client.propose('add').catch(() => {})
    await this.pass(200)
    for (const node of this.cluster.running) node.crash('killed')
    for (const node of [leader, follower]) node.start()
    await this.until(() => this.cluster.leader === leader)
  }

  /** Checks that a command succeeds within this time, and who has led since the crash. */
  async checkReturn(t: Test, msMax: number, leader: SimNode): Promise<void> {
    const [begun, { term }, handOvers] = [this.now, this, leader === this.leader ? 0 : 1]
    await this.end(this.client.propose('add', { timeout: '60s' }))
    t.ok(this.now - begun < msMax, `the command takes ${this.now - begun} ms`)
    t.strictSame([this.leader.id, this.term - term, this.linesWith(handOver).length], [leader.id, handOvers, handOvers])
  }
}

t.test('the preferred voter leads again only after its replay, and no call fails', async t => {
  const { scene, leader } = await ReplayingCluster.start('have saved')
  const { term } = scene
  scene.slowDown(leader, 30_000)
  leader.crash('killed')
  leader.start()
  await scene.work(25_000)
  t.equal(leader.node!.health.unfit, 'the state is far behind the log')
  t.not(scene.leader.id, leader.id)
  await scene.work(30_000)
  t.strictSame(
    [scene.leader.id, leader.node!.health.unfit, scene.term - term, scene.failures],
    [leader.id, null, 2, []]
  )
})

t.test('a leader chooses the successor that has caught up, not the preferred one that replays', async t => {
  const { scene, leader } = await ReplayingCluster.start('have saved')
  scene.slowDown(leader, 30_000)
  leader.crash('killed')
  await scene.work(3_000)
  leader.start()
  await scene.work(3_000)
  const able = scene.cluster.running.find(node => node !== leader && node !== scene.leader)!
  scene.leader.node!.transferLeadership(null)
  await scene.pass(1_000)
  t.equal(scene.leader.id, able.id)
})

t.test('a replaying node that alone can win hands over to the voter that it has brought up to date', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have saved')
  scene.slowDown(leader, 30_000)
  await scene.returnWith(follower)
  await scene.checkReturn(t, 3_500, follower)
})

t.test('of two replaying voters, the follower takes over at the end of a shorter replay', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have not saved')
  scene.slowDown(leader, 30_000)
  scene.slowDown(follower, 4_000)
  await scene.returnWith(follower)
  await scene.checkReturn(t, 4_000 + 2_500, follower)
})

t.test('a replaying leader keeps the lead beside a voter with a longer replay', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have not saved')
  scene.slowDown(leader, 4_000)
  scene.slowDown(follower, 30_000)
  await scene.returnWith(follower)
  await scene.checkReturn(t, 4_000 + 1_500, leader)
})

t.test('a leader that is busy with its own commands keeps the lead', async t => {
  const { scene, leader } = await ReplayingCluster.start('have saved')
  const { term } = scene
  scene.slowDown(leader, 8_000)
  const commands = Array.from({ length: unsavedCommands }, () => scene.client.propose('add', { timeout: '60s' }))
  await scene.end(Promise.all(commands))
  t.strictSame([scene.term, scene.linesWith(/far behind/)], [term, []])
})

t.test('a new leader answers the first command that it has held without waiting for the others', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have not saved')
  scene.slowDown(leader, 4_000)
  scene.slowDown(follower, 30_000)
  await scene.returnWith(follower)
  const answeredAt: number[] = []
  for (let count = 0; count < 100; count++) {
    void scene.client.propose('add', { timeout: '60s' }).then(() => answeredAt.push(scene.now))
    await scene.pass(20)
  }
  await scene.until(() => answeredAt.length === 100)
  t.ok(answeredAt.at(-1)! - answeredAt[0]! > 700, 'all of them take one second')
})

t.test('the simulator reports a replaying node that keeps the lead', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have saved')
  t.capture(ApplyLag.prototype, 'review')
  scene.slowDown(leader, 30_000)
  await scene.returnWith(follower)
  await t.rejects(scene.pass(15_000), /IL21/)
})

/** Waits for a read at this node, and returns the message of its error, or `answered`. */
async function readAt(scene: SavingCluster, node: SimNode, isRetried: boolean): Promise<string> {
  await scene.until(() => node.node !== null)
  let outcome = ''
  const terms = { consistency: 'linearizable', leastIndex: 0, timeoutMs: 50_000, until: null, isRetried } as const
  scene.cluster.world.after(0, node.processRun, () =>
    node.node!.read(terms, error => (outcome = error?.message ?? 'answered'))
  )
  await scene.until(() => outcome !== '')
  return outcome
}

t.test('a follower that replays refuses the reads that another node can answer, also the first ones', async t => {
  const { scene, leader } = await ReplayingCluster.start('have saved')
  scene.slowDown(leader, 30_000)
  leader.crash('killed')
  await scene.pass(3_000)
  leader.start()
  for (const msMax of [2_500, 500]) {
    const begun = scene.now
    t.equal(await readAt(scene, leader, true), 'this node is still applying the log')
    t.ok(scene.now - begun < msMax, `the refusal takes ${scene.now - begun} ms`)
  }
  t.equal(await readAt(scene, leader, false), 'answered', 'a caller that needs this node waits')
})

t.test('reads wait at a leader that replays, because no other node can answer', async t => {
  const { scene, leader, follower } = await ReplayingCluster.start('have not saved')
  for (const node of [leader, follower]) scene.slowDown(node, 10_000)
  await scene.returnWith(follower)
  t.equal(await readAt(scene, leader, true), 'answered')
})
