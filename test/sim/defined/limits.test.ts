// Whole nodes and real clients at the limits of records, unapplied bytes and credit, with a fault at that moment.
import { t } from 'tap'
import type { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Random } from '../../../lib/base/random.ts'
import { defineMachine, effect, table, timer } from '../../../lib/machine/machine.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { freshSeeds } from '../../helpers/seeds.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

let executedBytes = 0
const archive = defineMachine({
  state: {
    latest: table<Uint8Array>(),
    uploads: table<number, number>(),
    check: timer<number>(),
    mail: effect<number>()
  },
  commands: {
    upload({ state, now }, { id, bytes }: { id: number; bytes: number }) {
      executedBytes += bytes
      state.latest.set('file', new Uint8Array(bytes))
      state.uploads.set(id, (state.uploads.get(id) ?? 0) + 1)
      // The timers share their dates, and later ones have lower keys.
      state.check.at(-id, new Date(Math.ceil(+now / 500) * 500))
    }
  },
  queries: { uploads: ({ state }, bytes: number) => ({ rows: state.uploads.list(), padding: new Uint8Array(bytes) }) },
  timers: { check: ({ state }, key) => void state.mail(-key) }
})

type Scene = DefinedScenario<typeof archive>

const timeout = 1_500
const faults: Record<string, (scene: Scene, leader: SimNode) => Promise<void>> = {
  async 'a partition that outlasts the calls'(scene) {
    const heal = scene.isolate(...scene.cluster.nodes)
    await scene.pass(2 * timeout)
    heal()
  },
  async 'a crash'(scene, leader) {
    leader.crash('power')
    await scene.pass(100)
    leader.start()
  },
  async 'a transfer'(scene, leader) {
    leader.node!.transferLeadership(scene.others(leader)[0]!.key)
    await scene.pass(10)
  }
}

for (const seed of freshSeeds(Number(process.env['FC_RUNS'] ?? 1))) {
  const [name, fault] = Object.entries(faults)[seed % Object.keys(faults).length]!
  t.test(`seed ${seed}: after ${name}, fates are true, and all tasks and live queries catch up`, async t => {
    const random = new Random(seed, 'limits')
    const mailed = new Set<number>()
    const scene = new DefinedScenario(archive, { seed, effects: { mail: id => void mailed.add(id) } })
    const leader = await scene.elect()
    const clients = [scene.connect(), scene.connect(leader), scene.connect(scene.others(leader)[0])]
    const fates: Promise<string>[] = []
    const upload = (bytes: number): Promise<string> => {
      const call = clients[fates.length % clients.length]!.call.upload({ id: fates.length + 1, bytes }, { timeout })
      fates.push(call.then(() => 'applied').catch((error: StrettoError) => error.fate))
      return fates.at(-1)!
    }
    // Nobody reads the answers before the end, so the larger ones use up their credit.
    const watches = [0, 600_000].map(bytes => clients[random.below(clients.length)]!.watch.uploads(bytes))
    while (fates.length < clients.length) await scene.end(upload(1))

    executedBytes = 0
    scene.hold(({ message }) => message.kind === 'append-reply')
    for (let bytes = 0; bytes < 11e6; bytes += 1e6) {
      void upload(1e6)
      if (random.chance(0.5)) void upload(random.below(70_000))
    }
    await scene.pass(150)
    t.ok(executedBytes > 8e6 && executedBytes < 11e6, `the leader waits after ${executedBytes} unapplied bytes`)
    scene.letAllPass()
    await fault(scene, leader)
    const ended = await scene.end(Promise.all(fates))
    await scene.elect()
    await scene.awaitConvergence()

    const { rows } = await scene.end(clients[0]!.query.uploads(0, { timeout: '10s' }))
    const allowed: Record<string, number[]> = { applied: [1], 'not-applied': [0], unknown: [0, 1] }
    const isTrue = (fate: string, id: number) => allowed[fate]!.includes(rows.find(row => row.key === id)?.value ?? 0)
    t.strictSame(
      ended.filter((fate, at) => !isTrue(fate, at + 1)),
      []
    )
    await scene.until('IL5', 'each timer and effect runs', () => rows.every(({ key }) => mailed.has(key)))
    for (const watch of watches) {
      let seen = rows.slice(0, 0)
      while (seen.length < rows.length) seen = (await scene.end(watch.next())).value!.rows
      t.strictSame(seen, rows)
    }
    await scene.finish()
  })
}
