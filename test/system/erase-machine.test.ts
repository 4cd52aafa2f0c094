// After `stretto compact --physical`, no file of a defined machine has deleted data, and current data is unchanged.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connectMachineInNode } from '../../lib/client/nodejs/node-connect.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { cancelTasks, inspectMachine } from '../../lib/machine/administration.ts'
import { callKind } from '../../lib/machine/calls.ts'
import { defineMachine, effect, inMemory, machineClient, refusal, table, timer } from '../../lib/machine/machine.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { filesWith } from '../helpers/files-with.ts'
import { ManualLeader } from '../helpers/machine/manual-leader.ts'
import { until } from '../helpers/time/awaited.ts'

/** Every text that has to go begins with this. */
const secret = 'PERSONAL'

const texts = inMemory({
  create: () => new Set<string>(),
  entry: ({ email }: { email: string }, key: string) => `${key}: ${email}`,
  add: (all, text) => all.add(text),
  remove: (all, text) => all.delete(text)
})

const machine = defineMachine({
  state: {
    users: table<{ email: string }>().indexed({ indexes: { email: [{ field: 'email', ignoreCase: true }], texts } }),
    reminder: timer(),
    mail: effect<string, string>()
  },
  refusals: { TAKEN: refusal<string>() },
  commands: {
    put: ({ state }, [key, email]: [string, string]) => state.users.set(key, { email }),
    remove: ({ state }, key: string) => state.users.delete(key),
    remind: ({ state }, key: string) => state.reminder.after(key, '1h'),
    mail: ({ state }, id: string) => void state.mail(`${secret} data`, { id }),
    echo: ({ randomId }, text: string) => text + randomId(),
    refuse: ({ refuse }, text: string) => refuse('TAKEN', text),
    fail() {
      throw new Error(`${secret} bug`)
    }
  },
  timers: { reminder() {} },
  results: { mail() {} },
  queries: {
    users: ({ state }) => state.users.by.email.list().map(({ key }) => key),
    texts: ({ state }) => [...state.users.by.texts].sort()
  }
})

async function mail(_data: string, { id }: { id: string }): Promise<string> {
  if (id === 'sent') return `${secret} value`
  throw new Error(`${secret} error`)
}

const common = { ballast: '0', log: { debug() {}, info() {}, warn() {}, error() {} } }

t.test('rows, index entries, ended tasks and results leave all members and the backup', async t => {
  const directory = t.testdir({ backup: {} })
  const addresses = (await freePorts(3)).map(port => `127.0.0.1:${port}`)
  const backupTo = pathToFileURL(join(directory, 'backup')).href
  const cluster = addresses.map((address, at) => `n${at + 1}=${address}`).join(',')
  const options = {
    ...common,
    machine,
    effects: { mail },
    peerSecret: 's'.repeat(32),
    token: 'client',
    adminToken: 'admin'
  }
  const nodes = await Promise.all(
    ['n1', 'n2', 'n3'].map(id => startNode({ ...options, id, cluster, backupTo, dataDir: join(directory, id) }))
  )
  t.teardown(() => Promise.all(nodes.map(node => node.stop())))
  await Promise.all(nodes.map(node => node.ready()))
  const connect = () => {
    const channel = connectMachineInNode()(addresses, { token: 'admin', timeout: '60s' })
    t.teardown(() => channel.close())
    return { channel, ...machineClient<typeof machine>(channel) }
  }
  const { call, channel } = connect()
  const receipt = await call.echo('current', { idempotencyKey: 'order' })
  await call.put(['kept', `${secret} email`])
  await call.put([`${secret} key`, 'a'])
  const textsOnEach = () => Promise.all(nodes.map(node => machineClient<typeof machine>(node).query.texts()))
  for (const found of await textsOnEach()) t.strictSame(found, [`${secret} key: a`, `kept: ${secret} email`])
  await call.remind(`${secret} timer`)
  for (const id of ['sent', `${secret} id`]) await call.mail(id)
  // Each of these clients leaves a result that it never acknowledges.
  await connect().call.echo(`${secret} short`)
  await connect().call.echo(`${secret} long`.repeat(100))
  await t.rejects(connect().call.refuse(`${secret} refusal`.repeat(100)), { code: 'TAKEN' })
  await t.rejects(connect().call.fail(), /bug/)
  const mails = { kind: 'effect', name: 'mail' } as const
  await until('one sent and one failed mail', async () => {
    const { items } = await inspectMachine(channel, 'tasks', mails)
    return items.length === 1 && items[0]!.failures > 0
  })
  await until('the index entry in the tables', () =>
    filesWith(directory, 'personal email').some(name => /state/.test(name))
  )
  await until('the backup', () => filesWith(join(directory, 'backup'), secret).length > 0)
  for (const place of 'email key timer id data value error short long refusal bug'.split(' '))
    t.not(filesWith(directory, `${secret} ${place}`).length, 0, place)

  await cancelTasks(channel, { ...mails, keys: [`${secret} id`] })
  await cancelTasks(channel, { kind: 'timer', name: 'reminder', keys: [`${secret} timer`] })
  await call.put(['kept', 'b'])
  await call.remove(`${secret} key`)
  const erase = (token: string, ...args: string[]) =>
    runCommand(
      ['compact', '--physical', '--prune-backup', ...args, '--timeout', '60s', '--endpoints', addresses.join()],
      { env: { STRETTO_TOKEN: token } }
    )
  t.match(await erase('client'), { code: 7 })
  t.match(await erase('admin', '1000'), { code: 1, err: /has not reached revision 1000/ })
  t.match(await erase('admin'), { code: 0, out: /"erased":true/ })
  t.strictSame(filesWith(directory, secret, secret.toLowerCase()), [])
  t.equal(await call.echo('current', { idempotencyKey: 'order' }), receipt)

  const copy = { id: 'n1', dataDir: join(directory, 'copy'), cluster: `n1=127.0.0.1:${(await freePorts(1))[0]}` }
  await runCommand(['snapshot', 'restore', backupTo, '--copy', '--data-dir', copy.dataDir, '--cluster', copy.cluster])
  nodes.push(await startNode({ ...options, ...copy }))
  const restored = machineClient<typeof machine>(nodes.at(-1)!)
  t.equal(await restored.call.echo('current', { idempotencyKey: 'order', timeout: '60s' }), receipt)
  t.strictSame(await restored.query.users(), ['kept'])
  for (const found of await textsOnEach()) t.strictSame(found, ['kept: b'])
  t.strictSame(filesWith(copy.dataDir, secret, secret.toLowerCase()), [])
})

t.test('the leader refuses an erasure while an index is built or dropped', async t => {
  const plain = defineMachine({
    state: { users: table<object>() },
    commands: { put: ({ state }) => state.users.set('ada', { email: 'a' }) }
  })
  const leader = new ManualLeader(plain)
  const compact = (): unknown => leader.call('compact', null, callKind.administration)
  leader.call('put')
  leader.failOver(leader.hostOf(machine, { mail }))
  t.throws(compact, { code: 'UNAVAILABLE', message: /users email~. is building/ })
  leader.advance(1_000)
  t.doesNotThrow(compact)
  leader.failOver(leader.hostOf(plain))
  leader.call('dropIndex', { name: 'users email~' }, callKind.administration)
  t.throws(compact, /is dropping/)
  leader.advance(1_000)
  t.doesNotThrow(compact)
})
