// Real processes under overload answer or refuse every call, keep their leader and bound their memory.
// test/sim/overload.test.ts asserts throughput and latency in virtual time.
import { type Test, t } from 'tap'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { holdCpu } from '../helpers/overload/cpu-share.ts'
import { OverloadProcess } from '../helpers/overload/overload-process.ts'
import {
  type Outcome,
  type OverloadScenario,
  overloadThroughClient,
  overloadThroughSocket,
  warmUp
} from '../helpers/overload/overload-scenarios.ts'
import { compileProgram } from '../tools/runner/compile.ts'

const growthMiBMax = 192
/** What both ends of a socket and the system may hold before anybody notices that it is not read from. */
const socketBytes = 8_388_608
/** Nodes that have a fifth of a processor leave the rest to their clients. */
const cpuShare = 0.2

t.test(
  'calls are answered or refused at ten times the maximum rate, and for a client without flow control',
  async t => {
    const cluster = await RealCluster.start(t)
    const program = await compileProgram('test/helpers/overload/overload-process.ts')
    const ours = new OverloadProcess(program)
    const raw = new OverloadProcess(program)
    t.teardown(async () => {
      await Promise.all([ours.end(), raw.end()])
    })
    const target = {
      endpoints: cluster.endpoints,
      pids: cluster.ids.map(id => cluster.node(id).pid),
      elections: () => cluster.elections,
      leader: async () => cluster.address((await cluster.leader()).id)
    }
    const mixed: OverloadScenario = {
      connections: 4,
      valueBytes: [64, 256, 4_096],
      getsOfHundred: 20,
      callers: 512,
      spanMs: 1_800,
      seed: 1
    }
    await warmUp(target, ours, mixed)
    const held = holdCpu(
      cluster.ids.map(id => cluster.node(id).pid),
      cpuShare
    )
    t.teardown(() => held.end())
    t.comment(`each node has ${100 * cpuShare} % of a processor, by ${held.by}`)
    const db = cluster.client()
    const lease = await db.lease({ ttl: '3s' })
    await db.put('alive', 'x', { lease })

    const byCalls = await overloadThroughClient(target, ours, mixed, 10)
    checkOutcome(t, byCalls)
    t.ok(byCalls.overload.refused > 0, 'more was asked for than could be answered')

    // So large that they soon fill the buffers of a socket that is not read from.
    const plain: OverloadScenario = { ...mixed, valueBytes: [4_096], getsOfHundred: 0 }
    const [byRaw, members] = await Promise.all([
      overloadThroughSocket(target, { ours, raw }, plain, 3),
      db.cluster.members({ timeout: '20s' })
    ])
    checkOutcome(t, byRaw)
    const { heldBack, refused, answeredPerSecond, offeredPerSecond } = byRaw.raw!
    const waitingBytes = ((offeredPerSecond - answeredPerSecond) * plain.spanMs * plain.valueBytes[0]!) / 1_000
    t.ok(
      heldBack > 0 || refused > 0 || waitingBytes < socketBytes,
      'who heeds nothing is held back, refused, or answered'
    )
    t.equal(byRaw.raw!.refused, byRaw.raw!.refusedWithHint)

    t.equal(members.length, 3, 'administration goes on')
    t.notOk(lease.lost.aborted, 'a lease is renewed during both overloads')
    t.equal((await db.get('alive', { timeout: '10s' }))?.value, 'x')
  }
)

function checkOutcome(t: Test, outcome: Outcome): void {
  const { overload, after, elections, nodeMiB } = outcome
  t.comment(JSON.stringify(outcome))
  t.equal(elections, 0, 'nobody was elected')
  t.strictSame(overload.failed, {}, 'every call was answered, or refused as OVERLOADED and not applied')
  t.equal(overload.refusedWithHint, overload.refused, 'whoever is refused is told when to come again')
  t.equal(overload.refusedLate, 0, 'and within the time of the call')
  const grown = nodeMiB.during.map((most, at) => most - nodeMiB.before[at]!)
  t.ok(Math.max(...grown) < growthMiBMax, `memory is bounded: it grew by ${grown.join(', ')} MiB`)
  t.ok(after.answeredPerSecond > 0, 'calls are answered after the overload')
}
