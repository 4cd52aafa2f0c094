// An ephemeral node stops, is removed, and misses an erasure. Its directory survives, and it starts on it again.
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { erasureDueMark } from '../../lib/backup/lease/directory-marks.ts'
import { startNode, startStore } from '../../lib/embedded/embed.ts'
import { defineMachine, table } from '../../lib/machine/machine.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { filesWith } from '../helpers/files-with.ts'
import { until } from '../helpers/time/awaited.ts'

const secret = 'PERSONAL'
const machine = defineMachine({
  state: { users: table<string>() },
  commands: {
    put: ({ state }, [key, value]: [string, string]) => state.users.set(key, value),
    remove: ({ state }, key: string) => state.users.delete(key)
  }
})

interface Trial {
  readonly start: (options: { dataDir: string }) => Promise<{ ready(): Promise<unknown>; stop(): Promise<void> }>
  /** The command lines before and after the stop of the second node. */
  readonly before: readonly string[]
  readonly after: readonly string[]
}

async function checkReturn(t: Test, { start, before, after }: Trial): Promise<void> {
  const directory = t.testdir({ backup: {} })
  const [first, second] = (await freePorts(2)).map(port => `127.0.0.1:${port}`)
  const startReady = async (id: string, addresses: object) => {
    const options = {
      ...addresses,
      id,
      dataDir: join(directory, id),
      ephemeral: true,
      backupTo: pathToFileURL(join(directory, 'backup')).href,
      peerSecret: 's'.repeat(32),
      log: { debug() {}, info() {}, warn() {}, error() {} }
    }
    const node = await start(options)
    t.teardown(() => node.stop())
    await node.ready()
    return node
  }
  const run = (line: string) => runCommand([...line.split(' '), '--timeout', '60s', '--endpoints', first!])
  const [returning, dataDir] = [{ listen: second, join: [first] }, join(directory, 'n2')]
  await startReady('n1', { listen: first })
  const stopping = await startReady('n2', returning)
  for (const line of before) t.match(await run(line), { code: 0 })
  await until('the flush', () => filesWith(dataDir, 'still-current').some(name => /state/.test(name)))
  await stopping.stop()
  await until('the removal', async () => !(await run('members')).out.includes('"n2"'))
  for (const line of after) t.match(await run(line), { code: 0 })
  t.not(filesWith(dataDir, secret).length, 0)

  await startReady('n2', returning)
  await until('the missed erasure', () => !existsSync(join(dataDir, erasureDueMark)))
  t.match((await run('members')).out, '"n2"')
  t.strictSame(filesWith(dataDir, secret), [])
  t.not(filesWith(dataDir, 'still-current').length, 0)
}

t.jobs = 2

t.test('a machine that needs a snapshot keeps no erased byte', t =>
  checkReturn(t, {
    start: options => startNode({ ...options, machine }),
    before: [`call put ["a","${secret}"]`, 'call put ["b","still-current"]'],
    after: ['call remove "a"', 'compact --physical']
  })
)

t.test('a store that catches up from the log keeps no erased byte', t =>
  checkReturn(t, {
    start: options => startStore({ ...options, thread: false }),
    before: [`put a ${secret}`, 'del a', 'put b still-current'],
    after: ['compact 3 --physical']
  })
)
