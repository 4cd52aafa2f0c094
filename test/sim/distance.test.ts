// Distance and slow disks cost latency, not throughput. Below the capacity, the rate is the callers divided by the
// latency. Above it, the rate stays, and a quiet client waits only a little longer. Time is virtual.
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { defineMachine } from '../../lib/machine/machine.ts'
import type { SimCluster } from '../../lib/sim/cluster.ts'
import { DefinedScenario } from '../helpers/sim/defined-scenario.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

interface Conditions {
  readonly roundTripMs: number
  readonly syncMs: number
  readonly ruleMs: number
  readonly callers: number
}

const [settlingMs, measuredMs] = [7_000, 3_000]

function place({ links, nodes }: SimCluster, roundTripMs: number, syncMs = 1): void {
  Object.assign(links, { delayMsMin: 0.48 * roundTripMs, delayMsMax: 0.5 * roundTripMs })
  for (const { disk } of nodes) Object.assign(disk.settings, { syncMsMin: 0.8 * syncMs, syncMsMax: syncMs })
}

/** A command travels to the leader and to a follower, and may wait for the sync before its own. */
function latencyOf({ roundTripMs, syncMs, ruleMs }: Conditions): number {
  return 2 * (roundTripMs + syncMs) + ruleMs
}

function drawConditions(random: Random): Conditions {
  const among = (...values: number[]): number => values[random.next() % values.length]!
  const drawn = {
    roundTripMs: among(2, 60, 150),
    syncMs: among(1, 40, 80),
    ruleMs: among(0, 5, 20),
    callers: among(20, 120)
  }
  // Cheap commands nearby are too many to simulate.
  return drawn.ruleMs === 0 && latencyOf(drawn) < 150 ? drawConditions(random) : drawn
}

async function startMachine(seed: number) {
  const work = (_context: unknown, ms: number): void => scene.block(ms)
  const scene = new DefinedScenario(defineMachine({ state: {}, commands: { work } }), { seed })
  await scene.elect()
  return scene
}

const risen = { roundTripMs: 150, syncMs: 1, ruleMs: 0, callers: 120 }
const histories = [
  { seed: 1, phases: [risen, { ...risen, roundTripMs: 2, ruleMs: 20 }] },
  ...Array.from({ length: Number(process.env['SEEDS'] ?? 1) }, (_, at) => {
    const seed = at + 2
    const random = new Random(seed)
    return { seed, phases: [drawConditions(random), drawConditions(random)] }
  })
]

for (const { seed, phases } of histories) {
  t.test(`rate and wait hold while distance, disks, load and rules change, seed ${seed}`, async t => {
    const scene = await startMachine(seed)
    const [quiet, ...busy] = [scene.connect(), scene.connect(), scene.connect()] as const
    for (const { call } of [quiet, ...busy]) await scene.end(call.work(0))
    const { term } = scene.cluster.checks
    for (const conditions of phases) {
      const { roundTripMs, syncMs, ruleMs, callers } = conditions
      place(scene.cluster, roundTripMs, syncMs)
      const endsAt = scene.now + settlingMs + measuredMs
      let served = 0
      const load = Array.from({ length: callers }, async (_, at) => {
        for (; scene.now < endsAt; served++) await busy[at % 2]!.call.work(ruleMs, { timeout: '10s' })
      })
      await scene.pass(settlingMs)
      const [servedBefore, begunAt] = [served, scene.now]
      let slowestMs = 0
      for (let calledAt = begunAt; calledAt < endsAt; calledAt = scene.now) {
        await scene.end(quiet.call.work(0))
        slowestMs = Math.max(slowestMs, scene.now - calledAt)
      }
      const latencyMs = latencyOf(conditions)
      // The calls of a request are answered together, so at worst the rules and the commit of a round do not overlap.
      const share = (served - servedBefore) / (scene.now - begunAt) / (callers / (latencyMs + callers * ruleMs))
      const text = JSON.stringify(conditions)
      t.ok(share >= (ruleMs === 0 ? 0.8 : 0.5), `${share.toFixed(2)} of the possible rate with ${text}`)
      t.ok(slowestMs <= latencyMs + 400, `a quiet call takes ${Math.round(slowestMs)} ms with ${text}`)
      await scene.end(Promise.all(load))
    }
    t.equal(scene.cluster.checks.term, term, 'no election')
    await scene.finish()
  })
}

t.test('a leader that many clients overload keeps answering', async t => {
  const scene = await startMachine(1)
  const clients = Array.from({ length: 40 }, () => scene.connect())
  const servedAt: number[] = []
  const lateFates: string[] = []
  const begunAt = scene.now
  const load = clients.map(async ({ call }) => {
    while (scene.now < begunAt + 7_000)
      await call.work(50, { timeout: '1s' }).then(
        () => servedAt.push(scene.now),
        ({ fate }) => scene.now > begunAt + 4_000 && lateFates.push(fate)
      )
  })
  await scene.end(Promise.all(load))
  const served = servedAt.filter(at => at > begunAt + 4_000 && at <= begunAt + 7_000).length
  t.strictSame([...new Set(lateFates)], ['not-applied'], 'the other commands are cancelled in time')
  t.ok(served >= 54, `${served} of 60 commands are answered in time`)
  await scene.finish()
})

t.test('only a leader near its capacity takes long turns', async t => {
  const scene = await startMachine(1)
  const { call } = scene.connect()
  const { counters } = scene.cluster.leader!.node!
  const commandsPerBlock = async (length: number): Promise<number> => {
    const { blocksCut } = counters
    await scene.end(Promise.all(Array.from({ length }, () => call.work(1))))
    return length / (counters.blocksCut - blocksCut)
  }
  t.ok((await commandsPerBlock(100)) <= 5, 'a burst')
  await commandsPerBlock(200)
  t.ok((await commandsPerBlock(100)) > 8, 'a lasting load')
  await scene.pass(3_000)
  t.ok((await commandsPerBlock(100)) <= 5, 'a later burst')
})

t.test('a far watch receives 10 MiB/s', async t => {
  const sim = await new SimClients(1, 1).awaitBootstrap()
  const { db } = sim.client()
  const [count, value] = [96, 'x'.repeat(131_072)]
  await sim.end(Promise.all(Array.from({ length: count }, (_, at) => db.put(`key ${at}`, value))))
  place(sim.cluster, 150)
  const seenAt: number[] = []
  const watch = async (): Promise<void> => {
    for await (const _ of db.watch({ prefix: 'key', initial: true })) if (seenAt.push(sim.now) === count) return
  }
  await sim.end(watch())
  const ms = seenAt.at(-1)! - seenAt[0]!
  t.ok(ms <= 1_200, `12 MiB take ${ms} ms`)
})
