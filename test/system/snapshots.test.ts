// Real nodes with small logs: a node that was down for long gets a snapshot, under load.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import type { Client } from '../../lib/client/client.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { type NodeProcess, RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const logMax = ['--log-max', '1MiB']
const value = 'x'.repeat(4096)

t.test('a follower that lacks compacted entries catches up with a snapshot', async t => {
  const cluster = await RealCluster.startInProcess(t, { args: logMax })
  const client = cluster.client()
  const [away] = (await cluster.followers()) as [string]
  await client.put('before', 'kept')
  await cluster.node(away).stop()
  const writes = async (from: number, to: number): Promise<void> => {
    for (let at = from; at < to; at += 50) {
      await Promise.all(
        Array.from({ length: 50 }, (_, offset) => client.put(`key ${(at + offset) % 700}`, `${at + offset} ${value}`))
      )
    }
  }
  // Until the log of the others begins after what the one that is away has.
  const { id: leader } = await cluster.leader()
  const { lastIndex } = await cluster.status(leader)
  let written = 0
  do {
    await writes(written, (written += 500))
    await sleep(1_000) // the log is compacted once the state is flushed, which is due every three seconds
  } while ((await cluster.status(leader)).firstIndex <= lastIndex + 1)
  const under = writes(written, written + 500)
  // A new cluster may elect twice.
  const { elections } = cluster
  const node = cluster.start(away, { args: logMax })
  await node.line(({ event }) => event === 'snapshot')
  await node.ready()
  await under
  const alone = cluster.clientOf(away)
  t.equal((await alone.get('before'))?.value, 'kept')
  t.equal(await alone.count({ prefix: 'key ' }), 700)
  const [here, there] = [await cluster.clientOf(leader).getMany(many), await alone.getMany(many)]
  t.same(there, here, 'it holds what its leader holds')
  const status = await cluster.status(away)
  t.ok(status.firstIndex > 1 && status.trusted)
  t.ok(status.logBytes <= 4 * 1_048_576, `a log of ${status.logBytes} bytes`)
  t.equal(cluster.elections, elections, 'no election for it')
})

const many = Array.from({ length: 700 }, (_, at) => `key ${at}`)

t.test('the limits of log, history and memory can be changed while a node runs', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-options-'))
  t.teardown(() => rmSync(directory, { recursive: true }))
  const config = join(directory, 'options.yaml')
  writeFileSync(config, 'log-max: 1GiB\n')
  const cluster = await RealCluster.start(t, { size: 1, args: ['--config', config] })
  writeFileSync(config, 'log-max: 2MiB\nhistory: 1h\nmemory: 64MiB\n')
  const node = cluster.node('n1')
  node.signal('SIGHUP')
  const line = await node.line(({ event }) => event === 'options')
  t.match(line, { logBytesMax: 2_097_152, history: { ageMs: 3_600_000, bytes: null } })
  t.equal(line.msg, 'options reloaded: applied log-max, history; restart the node to apply memory')
  writeFileSync(config, 'log-max: 2KiB\n')
  node.signal('SIGHUP')
  const refused = await node.line(
    ({ event, level }) => event === 'options' && level === 'error',
    node.lines.indexOf(line) + 1
  )
  t.match(refused.msg, /options not reloaded: --log-max '2KiB' is too small/)
})

t.test('a node whose files were corrupted while it was stopped recovers all data', async t => {
  const [rotten, leader] = ['n3', 'n1']
  // Only the one that is killed has a process.
  const program = [builtProgram]
  const cluster = await RealCluster.startInProcess(t, { args: logMax, programs: { [rotten]: program } })
  const client = cluster.client()
  await client.cluster.transferLeader(leader)
  const start = (): NodeProcess => cluster.start(rotten, { args: logMax, program }) as NodeProcess
  const directory = cluster.dataDir(rotten)
  const keys = Array.from({ length: 300 }, (_, at) => `key ${at}`)
  for (let round = 0; round < 2; round++) await Promise.all(keys.map(key => client.put(key, `${round} ${value}`)))

  /** Has tables of the log with these values: at its start LevelDB makes them of what is in its own log. */
  const tabled = async (): Promise<void> => {
    await Promise.all(keys.slice(0, 50).map(key => client.put(key, `again ${value}`)))
    const { commitIndex } = await cluster.status(leader)
    await statusOnce(cluster.address(rotten), ({ durableIndex }) => durableIndex >= commitIndex)
    await cluster.node(rotten).discard()
    await start().ready()
  }
  /** Kills it, flips bits, and says how it starts. */
  const restarted = async (subdirectory: string, kind: RegExp): Promise<NodeProcess> => {
    for (;;) {
      // It is flushed, and its log begins above that.
      while ((await cluster.status(rotten)).firstIndex === 1) {
        await client.put('more', value)
        await sleep(100)
      }
      await cluster.node(rotten).discard()
      if (flip(directory, subdirectory, kind) > 0) return start()
      // There were no such files, or nothing in them that may be corrupted.
      await start().ready()
      await tabled()
    }
  }
  const isWhole = async (node: NodeProcess, about: string): Promise<void> => {
    await node.ready()
    await client.put('after', about)
    const alone = cluster.clientOf(rotten)
    t.equal((await alone.get('after'))?.value, about)
    const there = await readAll(alone, keys)
    t.same(there, await cluster.clientOf(leader).getMany(keys), `${about}: it holds what its leader holds`)
    const told = node.lines.filter(({ event }) => event === 'finding' || event === 'snapshot' || event === 'fault')
    t.comment(`${about}: ${told.map(({ event, msg }) => `${event}: ${msg}`).join(' | ')}`)
  }

  for (const kind of [/\.table$/, /^MANIFEST$/]) {
    await isWhole(await restarted('state-', kind), `the state, ${kind}`)
  }
  await tabled()
  for (const kind of [/\.ldb$/, /\.log$/]) {
    const node = await restarted('log', kind)
    await node.line(({ event, msg }) => event === 'finding' && msg.includes('the log'))
    await isWhole(node, `the log, ${kind}`)
  }
  for (const kind of [/^MANIFEST/, /^CURRENT$/]) {
    const node = await restarted('log', kind)
    t.equal((await node.ended).code, 1)
    t.match(node.err, /^stretto start: [^\n]*stretto repair to repair what it can\n$/)
    const { code, out } = await runCommand(['repair', directory])
    t.equal(code, 0, out)
    await isWhole(start(), `the log, ${kind}, repaired`)
  }
})

/** A node that finds corruption while it reads refuses for as long as it takes to have its state brought. */
async function readAll(client: Client, keys: readonly string[]): Promise<unknown> {
  for (;;) {
    try {
      return await client.getMany(keys)
    } catch (error) {
      if (!(error instanceof StrettoError) || error.code !== 'CORRUPT') throw error
    }
  }
}

/** The files of this kind in the directories of a data directory whose names begin so. */
function filesOf(directory: string, subdirectory: string, kind: RegExp): string[] {
  const directories = readdirSync(directory).filter(name => name.startsWith(subdirectory))
  return directories.flatMap(name => {
    const files = readdirSync(join(directory, name)).filter(file => kind.test(file))
    return files.map(file => join(directory, name, file))
  })
}

/**
 * Flips a bit in each 4 KiB of these files; how many. Of tables in values alone: LevelDB ends the process when it
 * merges tables whose keys are corrupt (docs/core/guarantees.md).
 */
function flip(directory: string, subdirectory: string, kind: RegExp): number {
  let flips = 0
  for (const path of filesOf(directory, subdirectory, kind)) {
    const bytes = readFileSync(path)
    for (let at = Math.min(2000, bytes.length >> 1); at < bytes.length; at += 4096) {
      if (path.endsWith('.ldb') && !bytes.subarray(at - 40, at + 40).every(byte => byte === 120)) continue
      bytes[at]! ^= 16
      flips++
    }
    writeFileSync(path, bytes)
  }
  return flips
}
