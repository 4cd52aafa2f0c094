// The systems of the benchmark report only what they have measured, and leave nothing behind.
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { Testbed } from '../../bench/runner/testbed.ts'
import { KeyValueStore } from '../../bench/systems/key-value-store.ts'
import { createNativeLoad } from '../../bench/systems/loads/native-load.ts'
import type { PeerCluster } from '../../bench/systems/peer-cluster.ts'
import type { Servers } from '../../bench/systems/servers.ts'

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
    return new KeyValueStore('', { fill: async () => {}, run }, servers as Servers).run({ ...job, operation })
  }
  await t.rejects(loseServerIn('put'), /a server has ended/)
  await t.resolves(loseServerIn('gap'))
})

t.test('a peer that has answered no call has no latency', async t => {
  const names = `ops errors p50_ms p99_ms p999_ms max_ms gap_ms cpu_user_s cpu_sys_s client_user_s client_sys_s
    writes_per_s delivery_p50_ms delivery_p99_ms missing`.split(/\s+/)
  const runLoad = async () => ({ ...Object.fromEntries(names.map(name => [name, 0])), secs: 1 })
  const load = createNativeLoad({ peer: {}, runLoad } as unknown as PeerCluster)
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
