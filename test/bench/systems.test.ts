// The systems of the benchmark report only what they have measured, and leave nothing behind.
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { Testbed } from '../../bench/runner/testbed.ts'
import { KeyValueStore } from '../../bench/systems/key-value-store.ts'
import type { LoadJob } from '../../bench/systems/loads/load.ts'
import { createNativeLoad } from '../../bench/systems/loads/native-load.ts'
import { startRedisLoad } from '../../bench/systems/loads/redis-load.ts'
import type { PeerCluster } from '../../bench/systems/peer-cluster.ts'

const job = { keys: 1, valueBytes: 1, pace: { inFlight: 1 }, connections: 1, leadInMs: 0, durationMs: 1 }

t.test('a turn in which a server has ended counts only as a failover', async t => {
  const loseServerIn = (operation: string) => {
    let hasEnded = false
    const servers = {
      get pids(): readonly number[] {
        if (hasEnded) throw new Error('a server has ended')
        return []
      }
    }
    const run = async () => {
      hasEnded = true
      return { figures: {} }
    }
    return new KeyValueStore('', { fill: async () => {}, run }, servers).run({ ...job, operation })
  }
  await t.rejects(loseServerIn('put'), /a server has ended/)
  await t.resolves(loseServerIn('failover'))
})

/** A peer with the servers a, b and c, whose generator records its endpoints, and prints 0 unless `print` differs. */
function fakePeer(print: (endpoints: string) => object = () => ({}), peer = {}) {
  const names = `ops errors p50_ms p99_ms p999_ms max_ms gap_ms cpu_user_s cpu_sys_s client_user_s client_sys_s
    writes_per_s delivery_p50_ms delivery_p99_ms missing`.split(/\s+/)
  const state = { leader: 1, called: '' }
  const runLoad = async ({ endpoints }: { endpoints: string }) => {
    state.called = endpoints
    return { ...Object.fromEntries(names.map(name => [name, 0])), secs: 1, percentiles: [], ...print(endpoints) }
  }
  const cluster = { peer, runLoad, endpoints: ['a', 'b', 'c'], findLeader: async () => state.leader }
  return { state, load: createNativeLoad(cluster as unknown as PeerCluster) }
}

t.test('a peer is called by its best route, whichever server leads', async t => {
  const routesOf = async (change: Partial<LoadJob>, speedOfAll: number, peer = {}): Promise<string> => {
    const { state, load } = fakePeer(endpoints => {
      const speed = endpoints.includes(',') ? speedOfAll : 1
      return change.pace === undefined ? { ops: speed } : { p50_ms: 1 / speed }
    }, peer)
    const whole = { ...job, operation: 'get', connections: 16, pids: [], seed: 1, ...change }
    await load.chooseRoute!(whole)
    const routes: string[] = []
    for (const leader of [1, 2]) {
      state.leader = leader
      await load.run(whole)
      routes.push(state.called)
    }
    return routes.join(' ')
  }
  t.equal(await routesOf({ connections: 1 }, 2), 'b c')
  for (const change of [{}, { pace: { perSecond: 5 } }]) {
    t.equal(await routesOf(change, 0.5), 'b c')
    t.equal(await routesOf(change, 2), 'b,a,c c,a,b')
  }
  t.equal(await routesOf({ watchers: { count: 1, latest: false } }, 2), 'a,b,c a,c,b')
  t.equal(await routesOf({ operation: 'failover' }, 1), 'a,c a,b')
  t.equal(await routesOf({ operation: 'failover' }, 1, { followsLeader: true }), 'a,b,c a,b,c')
})

t.test('the client of Redis pipelines its calls if that is faster', async t => {
  for (const pipelinedRate of [50, 200]) {
    const call = async (_method: string, _endpoint: string, _job: LoadJob, pipelines: boolean) => ({
      figures: { opsPerSecond: pipelines ? pipelinedRate : 100 }
    })
    const load = startRedisLoad({ serve: () => ({ call }) } as unknown as Testbed, '')
    const gets = { ...job, operation: 'get', pids: [], seed: 1 }
    await load.chooseRoute!(gets)
    t.equal((await load.run(gets)).figures['opsPerSecond'], Math.max(pipelinedRate, 100))
  }
})

t.test('a generator that draws other keys for YCSB is refused', async t => {
  const ycsb = { ...job, operation: 'ycsb-a', pids: [], seed: 1 }
  await t.rejects(fakePeer().load.run(ycsb), /setup.sh again/)
  await t.resolves(fakePeer(() => ({ version: 2 })).load.run(ycsb))
})

t.test('a peer that has answered no call has no latency', async t => {
  const { load } = fakePeer()
  const watchers = { count: 1, latest: false }
  const { figures } = await load.run({ ...job, operation: 'watch', watchers, pids: [], seed: 1 })
  t.equal(figures['opsPerSecond'], 0)
  for (const name of ['p50Ms', 'p99Ms', 'maxMs', 'deliveryP50Ms']) t.ok(Number.isNaN(figures[name]), name)
})

t.test('a sudden exit kills an instance that still writes, and removes its directory', async t => {
  const program = `process.send('ready', () => {
    for (let count = 0; ; count++) try { require('node:fs').writeFileSync(process.argv[2] + '/' + count % 9, '') } catch {}
  })`
  const file = join(t.testdir({ 'writer.cjs': program }), 'writer.cjs')
  const testbed = new Testbed()
  const onExit = process.listeners('exit').at(-1)!
  t.teardown(() => testbed.stop())
  const directory = testbed.newDirectory()
  const child = testbed.fork(file, [directory])
  await once(child, 'message')
  onExit(130)
  t.strictSame(await once(child, 'exit'), [null, 'SIGKILL'])
  t.notOk(existsSync(directory))
})
