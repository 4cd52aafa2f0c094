// When every member reports an erasure as done, no file has what a deterministic machine has removed.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { Random } from '../../lib/base/random.ts'
import { MachineClient } from '../../lib/client/machine-client.ts'
import type { SimCluster } from '../../lib/sim/cluster.ts'
import type { MakeMachine } from '../../lib/sim/node/machines.ts'
import { check } from '../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../lib/sim/workload/workload.ts'
import type { TableMachine } from '../../lib/state/application/table-machine.ts'
import { fromTableMachine } from '../../lib/state/application/table-machine-adapter.ts'
import { freshSeeds } from '../helpers/seeds.ts'
import { allErased, Erasures, notes, type Run, secret } from '../helpers/sim/erasures.ts'
import { interruptEachStep, writeFaults } from '../helpers/sim/interruptions.ts'
import { clientOf, SavingCluster, stoppingMachines } from '../helpers/sim/saving-cluster.ts'
import type { Scenario } from '../helpers/sim/scenario.ts'
import { StoreScenario } from '../helpers/sim/store-scenario.ts'

const seed = freshSeeds(1)[0]!
const longSaveMs = 2_000

/** Leaves the secret in the logs, the saves, an event and a result that its client never acknowledges. */
async function withSecret(voters: number, create = notes(), clusterSeed = seed) {
  const scene = new SavingCluster(clusterSeed, SavingCluster.voters(voters), create)
  await scene.propose(secret)
  await scene.pass(15_000)
  await scene.end(clientOf(scene.cluster).propose('public'))
  return { scene, erasures: new Erasures(scene.cluster), nodes: scene.cluster.nodes }
}

t.test('three voters and a learner are erased under load, and lose no command', async t => {
  const { scene, erasures, nodes } = await withSecret(3)
  await scene.join()
  await scene.pass(15_000)
  t.strictSame(
    erasures.places().filter(place => place.endsWith('state')),
    ['n1 state', 'n2 state', 'n3 state', 'n4 state']
  )
  const run = erasures.begin()
  for (const node of nodes) erasures.ask(node, run)
  await scene.work(10_000, 'count')
  t.strictSame(await erasures.finish(run), allErased(nodes))
  t.strictSame([erasures.places(), scene.failures], [[], []])
  for (const node of nodes) node.crash('power')
  for (const node of nodes) node.start()
  await scene.until(() => scene.cluster.leader !== null)
  t.strictSame(await scene.end(scene.client.query(null)), { note: 'public', count: 20 })
  await t.rejects(scene.end(scene.client.events({ after: 0 }).next()), { code: 'COMPACTED' })
  t.strictSame(erasures.places(), [])
})

t.test('the events stay for 5 s, later ones are kept, and their numbers continue', async t => {
  const { scene, erasures } = await withSecret(1)
  const eventAfter = async (after: number) => (await scene.end(scene.client.events({ after }).next())).value
  await erasures.finish()
  await scene.propose('third')
  const run = erasures.begin()
  erasures.ask(scene.leader, run)
  await scene.pass(100)
  // This acknowledges the last result, so that the erasure waits only for the event.
  await scene.propose('count')
  await scene.pass(4_400)
  t.has(await eventAfter(2), { index: 3, event: 'public' })
  await scene.propose('fourth')
  t.strictSame(await erasures.finish(run), ['erased'])
  await t.rejects(eventAfter(2), { code: 'COMPACTED' })
  t.has(await eventAfter(3), { index: 4, event: 'third' })
})

// With the fixed seed, the leader reaches the time of the shared save in a turn in which it sends nothing.
for (const [voters, clusterSeed] of [
  [2, 868_348],
  [2, seed],
  [3, seed]
] as const)
  t.test(`${voters} voters with long saves keep their turns, and no call fails (seed ${clusterSeed})`, async t => {
    const { scene, erasures, nodes } = await withSecret(voters, notes(longSaveMs), clusterSeed)
    await scene.pass(15_000)
    scene.stops.length = 0
    const run = erasures.begin()
    for (const node of nodes) erasures.ask(node, run)
    await scene.work(75_000, 'count')
    t.strictSame(
      nodes.map(node => erasures.ask(node, run)?.state),
      allErased(nodes)
    )
    t.strictSame([erasures.places(), scene.failures], [[], []])
    const { stops } = scene
    const together = stops.filter(one =>
      stops.some(({ id, from, to }) => id !== one.id && from < one.to && one.from < to)
    )
    t.strictSame(together, voters === 2 ? stops : [])
    if (voters === 3)
      t.strictSame(
        stops.filter(({ isLeader }) => isLeader),
        []
      )
  })

t.test('the leader waits for a member that lags, which is then erased without a snapshot', async t => {
  const { scene, erasures, nodes } = await withSecret(3)
  const { leader, follower } = scene
  follower.disk.settings.hungUntil = scene.now + 8_000
  await scene.propose('count')
  const run = erasures.begin()
  for (const node of nodes) erasures.ask(node, run)
  await scene.pass(7_000)
  t.match(erasures.ask(leader, run), { state: 'running', detail: /a member that lags/ })
  t.match(erasures.ask(follower, run), { state: 'running' })
  t.strictSame(await erasures.finish(run), allErased(nodes))
  t.strictSame([erasures.places(), follower.snapshots], [[], 0])
})

t.test('a member that was down returns by a snapshot without the data', async t => {
  const { scene, erasures, nodes } = await withSecret(3)
  const { follower } = scene
  follower.crash('killed')
  t.strictSame(await erasures.finish(erasures.begin(), [...scene.cluster.running]), ['erased', 'erased'])
  t.strictSame(erasures.places(), [`${follower.id} log`, `${follower.id} state`])
  follower.start()
  t.strictSame(await erasures.finish(), allErased(nodes))
  t.strictSame([erasures.places(), follower.snapshots], [[], 1])
})

t.test('a failing save fails the erasure, and the log stays', async t => {
  let isBroken = false
  const beforeSave = (): void => {
    if (isBroken) throw new Error('no save today')
  }
  const { erasures } = await withSecret(1, notes(0, beforeSave))
  isBroken = true
  t.match((await erasures.finish())[0], /no save today/)
  t.strictSame(erasures.places(), ['n1 log', 'n1 state'])
  isBroken = false
  t.strictSame([await erasures.finish(), erasures.places()], [['erased'], []])
})

t.test('members that crash at any moment are erased in the end, and keep the other data', async t => {
  for (const each of freshSeeds(9)) {
    const random = new Random(each)
    const { scene, erasures, nodes } = await withSecret(2 + (each % 2), notes(each % 3 === 0 ? longSaveMs : 0), each)
    await scene.join()
    const run = erasures.begin()
    for (let crashes = 0; crashes < 6; crashes++) {
      for (const node of nodes) erasures.ask(node, run)
      // The files change only after the 5 s for clients.
      await erasures.pass(random.chance(0.7) ? 5_000 + random.below(400) : random.below(5_000))
      const node = nodes[random.below(nodes.length)]!
      node.crash(random.chance(0.5) ? 'power' : 'killed')
      node.start()
    }
    t.strictSame([await erasures.finish(run), erasures.places()], [allErased(nodes), []], `seed ${each}`)
    t.strictSame(await scene.end(scene.client.query(null)), { note: 'public', count: 0 })
  }
})

const text = (given: string): Uint8Array => Buffer.from(given)
const noteInTable: TableMachine = {
  usesTable: true,
  apply(note, table, { publish }) {
    const former = table.get(text('note')) ?? text('')
    table.put(text('note'), note)
    publish(former)
    return former
  },
  query: (_, view) => view.get(text('note'))!
}
const tables: MakeMachine = ({ store, env }) => {
  const machine = fromTableMachine(noteInTable, store, env, { memtableBytesMax: 65_536 })
  return { machine, revision: () => machine.revision }
}

for (const [kind, machine] of Object.entries({
  'in memory': stoppingMachines(notes(), () => null, []),
  'with a table': tables
}))
  t.test(`the erasure of a machine ${kind} survives a fault at each step`, async t => {
    const trials = interruptEachStep(writeFaults, async interrupted => {
      const scene = new StoreScenario(1, machine)
      scene.cluster.checks.store = null
      const [node, erasures] = [await scene.elect(), new Erasures(scene.cluster)]
      const client = machine === tables ? bytesClientOf(scene) : clientOf(scene.cluster)
      for (const note of [secret, 'public']) {
        await scene.end<unknown>(client.propose(note))
        await scene.flush(node)
      }
      check(erasures.places().length === 2, 'IX1', () => 'the secret has not reached the files')
      await interrupted(node, async () => {
        // An operator runs the command once more after a failure.
        const outcome = (await erasures.finish())[0] === 'erased' ? 'erased' : (await erasures.finish())[0]!
        check(outcome === 'erased', 'IL17', () => `one fault has failed two erasures: ${outcome}`)
      })
      await scene.cutPower(node)
      check(erasures.places().length === 0, 'IL17', () => `the data is still in ${erasures.places().join()}`)
      const former = await scene.end<unknown>(client.propose('next'))
      check(former === 'public', 'IL17', () => `the note has become ${String(former)}`)
    })
    await t.resolves(trials)
  })

function bytesClientOf({ cluster }: Scenario) {
  const client = new MachineClient(new SimulatedCaller(cluster, 1).parts, [...cluster.endpoints])
  return { propose: async (note: string) => Buffer.from((await client.propose(text(note))).answer!).toString() }
}

t.test('a later run does not take the outcome of an interrupted one, which has missed a refused command', async t => {
  for (const pauseMs of [5_500, 10_000]) {
    const { scene, erasures } = await withSecret(1)
    // The interrupted run has ended or is still in its last step when the next one begins.
    scene.leader.disk.settings.slowFactor = 100
    const interrupted = erasures.begin()
    erasures.ask(scene.leader, interrupted)
    await erasures.pass(pauseMs)
    await t.rejects(scene.propose(`refuse ${secret}`), { code: 'NO' })
    const next = erasures.begin()
    t.equal(next.revision, interrupted.revision)
    t.strictSame([await erasures.finish(next), erasures.places()], [['erased'], []])
  }
})

t.test('two runs at a time both end', async t => {
  const { scene, erasures } = await withSecret(1)
  const runs = [erasures.begin(), erasures.begin()]
  const states = () => runs.map(run => erasures.ask(scene.leader, run)?.state)
  t.strictSame(states(), ['running', 'running'])
  await erasures.pass(10_000)
  t.strictSame(states(), ['erased', 'running'])
  await erasures.pass(10_000)
  t.strictSame(states(), ['erased', 'erased'])
})

/** Erases a follower alone, which then loses its state, and begins to receive that of the leader. */
async function loseErasedState(cluster: SimCluster, erasures: Erasures, run: Run) {
  const node = cluster.nodes.find(each => each !== cluster.leader)!
  const outcomes = await erasures.finish(run, [node])
  check(outcomes[0] === 'erased' && erasures.places([node]).length === 0, 'IX1', () => `${node.id} is not erased`)
  node.crash('killed')
  node.disk.states.clear()
  node.disk.stateFiles.clear()
  node.start()
  await cluster.runAsync(30_000, () => node.snapshots > 0 && node.node !== null)
  return node
}

t.test('a member that gets the data back with a snapshot no longer reports its success', async t => {
  const { scene, erasures, nodes } = await withSecret(3)
  const run = erasures.begin()
  const node = await loseErasedState(scene.cluster, erasures, run)
  t.strictSame(erasures.places([node]), [`${node.id} state`])
  t.strictSame([await erasures.finish(run), erasures.places()], [allErased(nodes), []])
})

t.test('a member that is receiving a snapshot no longer reports its success', async t => {
  const { scene, erasures } = await withSecret(3)
  const [node, run] = [scene.follower, erasures.begin()]
  await scene.propose('x'.repeat(200_000))
  t.strictSame(await erasures.finish(run, [node]), ['erased'])
  scene.leader.limits.snapshotBytesPerSecond = 50_000
  node.corrupt = true
  const { runtime } = node
  // Without a repair in place, the node asks for a snapshot.
  Object.defineProperty(node.replicated!, 'inner', {
    value: Object.create(node.machine, { repair: { value: undefined } })
  })
  node.node!.reportStateCorruption(new StrettoError('CORRUPT', 'the state is corrupt'))
  await scene.until(() => runtime!.node.forServer.isReceivingSnapshot)
  t.equal(erasures.ask(node, run)?.state, 'running')
})

t.test('the store is erased again after a snapshot, and after a refused write', async t => {
  const scene = new StoreScenario(3)
  const [leader, erasures] = [await scene.elect(), new Erasures(scene.cluster)]
  const db = scene.connect(leader)
  await scene.end(db.put('key', secret))
  await scene.flush(leader)
  const { revision } = await scene.end(db.put('key', 'public'))
  await scene.end(db.cluster.compact(revision))
  const run = erasures.begin(revision)
  const node = await loseErasedState(scene.cluster, erasures, run)
  t.equal(erasures.ask(node, run)?.state, 'running')
  const all = allErased(scene.cluster.nodes)
  t.strictSame([await erasures.finish(run), erasures.places()], [all, []])
  await t.rejects(scene.end(db.put('key', secret, { ifRevision: 0 })), { code: 'CONDITION_FAILED' })
  t.strictSame([await erasures.finish(erasures.begin(revision)), erasures.places()], [all, []])
})
