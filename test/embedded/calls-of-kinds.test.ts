// Every call of every client against every kind of machine: it is served, or refused with the name of the right client.
import { type Test, t } from 'tap'
import type { Done } from '../../lib/base/env.ts'
import { lackedFormError } from '../../lib/client/core/request-forms.ts'
import type { JsonContext, JsonMachine } from '../../lib/deterministic/json-machine.ts'
import { jsonClient, jsonMachine, startNode, startStore } from '../../lib/embedded/embed.ts'
import { connect, connectMachine } from '../../lib/index.ts'
import { defineMachine, machineClient, table } from '../../lib/machine/machine.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { readWelcome, writeWelcome } from '../../lib/protocol/client.ts'
import { createQueue } from '../../lib/queue/queue.ts'
import { logOrigin } from '../../lib/raft/types.ts'
import type { CommandContext } from '../../lib/state/application/command-context.ts'
import type { KindName } from '../../lib/state/machine-kind.ts'
import type { CommandBatch, Outcomes } from '../../lib/state/state-machine.ts'

const one = Buffer.from('1')
/** What the machines have executed, and which of their helper methods the node has called. */
const executed: string[] = []
t.beforeEach(() => void (executed.length = 0))

/** Has helper methods whose names stretto's own machines use too. */
class OwnFiles {
  readonly unflushedBytes = 0
  #revision = 1
  open = (done: Done<object>) => setImmediate(done, null, { durable: logOrigin, sidecar: null })
  check = () => null
  apply(batches: readonly CommandBatch[], done: Done<readonly Outcomes[]>): void {
    const outcomes = batches.map(({ count }) => {
      for (let at = 0; at < count; at++) executed.push('command')
      return { revision: (this.#revision += count) - count + 1, each: null, events: [one] }
    })
    setImmediate(done, null, outcomes)
  }
  query = (_question: Uint8Array, done: Done<Uint8Array>) => setImmediate(done, null, one)
  flush = (_upTo: unknown, _sidecar: unknown, done: Done) => setImmediate(done, null)
  snapshot = (done: Done<null>) => setImmediate(done, null, null)
  compacted(): void {}
  close = (done: Done) => setImmediate(done, null)
  drain = () => executed.push('drain')
  createExecutor = () => executed.push('createExecutor')
  setBasis = () => executed.push('setBasis')
  isAdministrative = () => executed.push('isAdministrative')
}

function applyBytes({ publish }: CommandContext): Uint8Array {
  executed.push('command')
  publish(one)
  return one
}

function applyValue(_command: unknown, { publish }: JsonContext): void {
  executed.push('command')
  publish(1)
}

const machines = {
  defined: defineMachine({
    history: '1d',
    state: { rows: table() },
    commands: { go: () => executed.push('command') },
    queries: { go: () => 1 }
  }),
  json: jsonMachine({ apply: applyValue, query: () => 1, save() {}, load() {} }),
  memory: {
    apply: (_command: Uint8Array, context: CommandContext) => applyBytes(context),
    query: () => one,
    save: () => one,
    load() {}
  },
  tables: {
    usesTable: true,
    apply: (_command: Uint8Array, _table: unknown, context: CommandContext) => applyBytes(context),
    query: () => one
  },
  'own-files': () => new OwnFiles()
} satisfies Record<Exclude<KindName, 'key-value'>, unknown>

type Channel = ReturnType<typeof connectMachine>
const first = async (items: AsyncIterable<unknown>): Promise<void> => {
  for await (const _ of items) return
}
const values = (channel: Channel) => jsonClient<JsonMachine>(channel)

/** The commands come first, so that there are events. */
const machineCalls: Record<string, (channel: Channel) => Promise<unknown>> = {
  'bytes.propose': channel => channel.propose('1'),
  'values.propose': channel => values(channel).propose(1),
  'calls.call': channel => machineClient(channel).call['go']!(null),
  'bytes.query': channel => channel.query('1'),
  'values.query': channel => values(channel).query(1),
  'calls.query': channel => machineClient(channel).query['go']!(null),
  'calls.watch': channel => first(machineClient(channel).watch['go']!(null)),
  'calls.changes': channel => first(machineClient(channel).changes()),
  'calls.history': channel => machineClient(channel).history('rows', 1).since(),
  'bytes.events': channel => first(channel.events({ after: 0 })),
  'values.events': channel => first(values(channel).events({ after: 0 }))
}

const storeCalls: Record<string, (db: ReturnType<typeof connect<string>>) => Promise<unknown>> = {
  put: db => db.put('a', '1'),
  get: db => db.get('a'),
  range: db => db.range().toArray(),
  watch: db => first(db.watch({ key: 'a', initial: true })),
  transact: db => db.transact(async tx => tx.put('a', `${(await tx.get('a'))?.value}`)),
  lease: db => db.lease({ ttl: '1m' }),
  lock: db => db.lock('job'),
  queue: db => createQueue(db, 'mails').add('1'),
  compact: db => db.cluster.compact(1),
  users: db => db.auth.users(),
  quotas: db => db.quotas.list()
}

const ofBytes = { serves: /^bytes|events$/, remedy: /call `propose` and `query` of the connection/ }
const kinds: Record<KindName, { readonly serves: RegExp; readonly remedy: RegExp }> = {
  'key-value': { serves: /^db\./, remedy: /use `connect`/ },
  defined: { serves: /^calls/, remedy: /(use|with) machineClient/ },
  json: { serves: /^(bytes|values)/, remedy: /use jsonClient/ },
  memory: ofBytes,
  tables: ofBytes,
  'own-files': ofBytes
}

async function start(t: Test, kind: KindName) {
  const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0', dataDir: t.testdir({}), log: silentLog }
  const node = await (kind === 'key-value'
    ? startStore({ ...options, thread: false })
    : startNode({ ...options, machine: machines[kind] as never }))
  const [db, connection] = [
    connect([node.address], { timeout: '1m' }),
    connectMachine([node.address], { timeout: '1m' })
  ]
  t.teardown(async () => {
    await Promise.all([db.close(), connection.close()])
    await node.stop()
  })
  return { db, channels: kind === 'key-value' ? [connection] : [connection, node as unknown as Channel] }
}

for (const [kind, { serves, remedy }] of Object.entries(kinds)) {
  t.test(`each call at a node of the kind ${kind}`, async t => {
    const { db, channels } = await start(t, kind as KindName)
    const check = async (name: string, call: Promise<unknown>, message: RegExp): Promise<void> => {
      if (serves.test(name)) await t.resolves(call, name)
      else await t.rejects(call, { code: 'BAD_REQUEST', fate: 'not-applied', message }, name)
    }
    for (const channel of channels)
      for (const [name, call] of Object.entries(machineCalls)) await check(name, call(channel), remedy)
    for (const [name, call] of Object.entries(storeCalls)) await check(`db.${name}`, call(db), /connectMachine/)
    t.equal((await db.cluster.members()).length, 1, 'every kind has members')
    const served = ['bytes.propose', 'values.propose', 'calls.call'].filter(name => serves.test(name))
    const expected = channels.flatMap(() => served.map(() => 'command'))
    t.strictSame(executed, expected, 'no machine has got a refused command, or a call of a helper method')
  })
}

t.test('a refusal leaves the other calls of its tick and of its connection alone', async t => {
  const [connection] = (await start(t, 'defined')).channels
  const names = ['calls.call', 'values.propose', 'bytes.events', 'calls.query', 'values.query', 'calls.watch']
  for (let round = 0; round < 2; round++) {
    const outcomes = await Promise.allSettled(names.map(name => machineCalls[name]!(connection!)))
    t.strictSame(
      names.filter((_, at) => outcomes[at]!.status === 'fulfilled'),
      ['calls.call', 'calls.query', 'calls.watch']
    )
  }
})

t.test('the flag of a welcome tells 0.17.0 and this release that a machine takes no values', async t => {
  const terms = { protocol: 5, clusterId: 'c', nodeId: 'n1', clusterTime: 1, leader: null, members: [] }
  const welcomeOf = (machineKind?: string) => writeWelcome({ ...terms, requestBytesMax: 9, machineKind })
  t.strictSame(
    Object.keys(kinds).filter(kind => welcomeOf(kind)[5] === 2),
    ['defined', 'memory', 'tables', 'own-files']
  )
  const earlier = welcomeOf()
  earlier[5] = 2
  const { machineKind } = readWelcome(earlier)
  const forms = ['bytes', 'value', 'call', 'events'] as const
  t.strictSame(
    forms.filter(form => lackedFormError(form, machineKind) !== null),
    ['value']
  )
})
