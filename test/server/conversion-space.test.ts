// A state of an older version is converted beside the old form. Without room for both, a single node ends and changes
// nothing, and a member of a cluster gets another state.

import { existsSync, readdirSync } from 'node:fs'
import fileSystem from 'node:fs/promises'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { pino } from 'pino'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { locateNode } from '../../lib/server/locate-node.ts'
import { type Server, startServer } from '../../lib/server/server.ts'
import { connectOnly } from '../helpers/client/single-node-client.ts'
import { directoryOf, filledDirectory, runNode, toOldState } from '../helpers/cluster/data-directories.ts'
import { eventually } from '../helpers/time/real-time.ts'

/** Preferred size of a transfer on some file systems, such as those of FUSE. It is not the unit of the free blocks. */
const bsize = process.platform === 'linux' ? 1_048_576 : 4_096

/** Until the returned function is called, no space is free for the state. */
function fillDisk(t: Test): () => void {
  const { statfs } = fileSystem
  const patched = async (path: string): Promise<object> => {
    const space = await statfs(path)
    return path.endsWith('state-1') ? Object.assign(space, { bsize, bavail: 1000 }) : space
  }
  const set = (value: unknown): void => {
    Object.assign(fileSystem, { statfs: value })
    syncBuiltinESMExports()
  }
  set(patched)
  const restore = (): void => set(statfs)
  t.teardown(restore)
  return restore
}

t.test('a single node ends with one line that says how much space it needs', async t => {
  const directory = join(directoryOf(t), 'n1')
  const options = await filledDirectory(directory, 1)
  await toOldState(directory)
  const state = join(directory, 'state-1')
  const before = readdirSync(state)
  const freeDisk = fillDisk(t)
  await t.rejects(startServer(options, pino({ level: 'silent' })), {
    message:
      /^the state of an older version has to be converted, which needs \d+ MiB of free disk space; \d+ MiB are free/
  })
  t.same(readdirSync(state), before)
  freeDisk()
  await runNode(options, async client => {
    t.match(await client.get('key/1'), { value: /^value 0/ })
  })
})

t.test('a member of a cluster gives the old form up once it can get another state', async t => {
  const home = directoryOf(t)
  const ports = await freePorts(3)
  const addresses = ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`] as const)
  const cluster = addresses.map(([id, address]) => `${id}=${address}`).join(',')
  const lines: string[] = []
  const log = pino({}, { write: text => void lines.push(text) })
  const start = async ([id, listen]: readonly [string, string]): Promise<Server> => {
    const flags = { id, listen, 'data-dir': join(home, id), cluster, ballast: '0' }
    const server = await startServer(await locateNode({ flags, env: {}, directory: '/' }), log)
    t.teardown(() => server.stop())
    return server
  }
  const servers = await Promise.all(addresses.map(start))
  const client = connect(
    addresses.map(([, address]) => address),
    { timeout: '60s' }
  )
  t.teardown(() => client.close())
  await client.put('key', 'value')
  const third = servers[2]!
  t.ok(await eventually(() => third.status().revision > 1 && existsSync(join(home, 'n3/state-1/MANIFEST'))))
  await third.stop()
  await toOldState(join(home, 'n3'))
  fillDisk(t)
  const again = await start(addresses[2]!)
  t.ok(await eventually(() => again.readiness().ready))
  const own = connectOnly(addresses[2]![1])
  t.teardown(() => own.close())
  t.match(await own.get('key', { consistency: 'stale' }), { value: 'value' })
  t.ok(lines.some(line => line.includes('the state cannot be used, and kept until it can be replaced')))
  t.notOk(existsSync(join(home, 'n3/state-1')))
})

t.test(
  'members that are all upgraded without enough space keep their old states, and convert them once there is some',
  async t => {
    const home = directoryOf(t)
    const ports = await freePorts(3)
    const addresses = ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`] as const)
    const cluster = addresses.map(([id, address]) => `${id}=${address}`).join(',')
    const log = pino({ level: 'silent' })
    const startAll = (): Promise<Server[]> =>
      Promise.all(
        addresses.map(async ([id, listen]) => {
          const flags = { id, listen, 'data-dir': join(home, id), cluster, ballast: '0', 'log-max': '1MiB' }
          const server = await startServer(await locateNode({ flags, env: {}, directory: '/' }), log)
          t.teardown(() => server.stop())
          return server
        })
      )
    const stopAll = (servers: readonly Server[]): Promise<unknown> => Promise.all(servers.map(server => server.stop()))
    const client = connect(
      addresses.map(([, address]) => address),
      { timeout: '60s' }
    )
    t.teardown(() => client.close())
    const before = await startAll()
    await client.put('first', 'value')
    for (let part = 0; part < 6; part++) await client.put(`large/${part}`, 'x'.repeat(500_000))
    t.ok(await eventually(() => before.every(server => server.status().firstIndex > 2)))
    await stopAll(before)
    for (const [id] of addresses) await toOldState(join(home, id))
    const freeDisk = fillDisk(t)
    await startAll()
    await t.rejects(client.get('first', { timeout: 5_000 }))
    await t.rejects(client.put('first', 'another', { timeout: 5_000 }))
    for (const [id] of addresses) t.ok(existsSync(join(home, id, 'state-1/CURRENT')), 'the old state is there')
    freeDisk()
    t.match(await client.get('first'), { value: /^(value|another)$/ })
    t.equal(await client.count({ prefix: 'large/' }), 6)
  }
)
