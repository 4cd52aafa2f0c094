// The audit log, the slow log and traces name the calls of a defined machine, and show none of their data.
import { tracingChannel } from 'node:diagnostics_channel'
import { type Test, t } from 'tap'
import type { CallTrace } from '../../lib/client/nodejs/call-tracing.ts'
import { connectMachineInNode } from '../../lib/client/nodejs/node-connect.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { cancelTasks, dropMachineIndex, inspectMachine } from '../../lib/machine/administration.ts'
import { callKind, packCall } from '../../lib/machine/calls.ts'
import { defineMachine, machineClient } from '../../lib/machine/machine.ts'
import { clientFrameKind } from '../../lib/protocol/client.ts'
import { type MsgpackValue, pack } from '../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, encodeProposal, recordHeaderBytes } from '../../lib/protocol/record.ts'
import { MachineCalls } from '../../lib/server/machine-calls.ts'

function work(_context: unknown, _input: string): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3)
}

const machine = defineMachine({ state: {}, commands: { refund: work }, queries: { balance: work } })
const payout = { kind: 'effect', name: 'payout', keys: ['secret'] } as const

async function start(t: Test, options: { audit?: 'writes'; slow?: '1ms' } = {}) {
  const lines: Record<string, unknown>[] = []
  const note = (fields: object, text: string): void => void lines.push({ ...fields, text })
  const log = { debug() {}, info: note, warn: note, error: note }
  const settings = { dataDir: t.testdir({}), listen: '127.0.0.1:0', ballast: '0', token: 'client', adminToken: 'admin' }
  const node = await startNode({ ...settings, ...options, log, machine })
  t.teardown(() => node.stop())
  await node.ready()
  const connect = (token?: string) => {
    const channel = connectMachineInNode()([node.address], { token })
    t.teardown(() => channel.close())
    return { channel, ...machineClient<typeof machine>(channel) }
  }
  const post = async (path: string, token = 'client'): Promise<unknown> => {
    const request = { method: 'POST', headers: { authorization: `Bearer ${token}` }, body: '"secret"' }
    return (await fetch(`http://${node.address}/v1/${path}`, request)).json()
  }
  const logged = (event: string, ...fields: string[]): unknown[] => {
    const found = lines.filter(line => line['event'] === event)
    t.notMatch(JSON.stringify(found), /secret/)
    for (const { call, text } of found) if (typeof call === 'string') t.match(text, call)
    return found.map(line => fields.map(field => line[field]))
  }
  return { node, connect, post, logged }
}

t.test('administrative changes and denials are audited by default', async t => {
  const { connect, post, logged } = await start(t)
  const [admin, client, stranger] = [connect('admin'), connect('client'), connect()]
  await Promise.all([admin.call.refund('secret'), cancelTasks(admin.channel, payout)])
  await inspectMachine(admin.channel, 'overview')
  await dropMachineIndex(admin.channel, 'users team -score')
  await dropMachineIndex(admin.channel, 'users secret@example.org')
  await t.rejects(cancelTasks(admin.channel, { ...payout, name: 'secret@example.org' }))
  await t.rejects(cancelTasks(client.channel, payout))
  await t.rejects(inspectMachine(client.channel, 'rows', { name: 'orders', prefix: 'secret' }))
  await t.rejects(stranger.call.refund('secret'))
  await t.rejects(stranger.query.balance('secret'))
  await t.rejects(stranger.watch.balance('secret').next())
  await post('call/refund', 'wrong')
  t.strictSame(logged('audit', 'action', 'target', 'call', 'refused'), [
    ['command', '', 'machine cancel effect payout', null],
    ['command', '', 'machine dropIndex users team -score', null],
    ['command', '', 'machine dropIndex', null],
    ['command', '', 'machine cancel effect', 'BAD_REQUEST'],
    ['request', '', 'machine cancel effect payout', 'PERMISSION_DENIED'],
    ['request', '', 'machine rows orders', 'PERMISSION_DENIED'],
    ['request', '', 'refund', 'UNAUTHENTICATED'],
    ['request', '', 'balance', 'UNAUTHENTICATED'],
    ['request', '', 'balance', 'UNAUTHENTICATED'],
    ['/v1/call/refund', '', 'refund', 'UNAUTHENTICATED']
  ])
})

t.test('audited and slow calls have their declared names, also with a key and over HTTP', async t => {
  const { connect, post, logged } = await start(t, { audit: 'writes', slow: '1ms' })
  const { call, query, channel } = connect('client')
  await call.refund('secret')
  await call.refund('secret', { idempotencyKey: 'secret' })
  await post('call/refund')
  await query.balance('secret')
  await post('query/balance')
  await t.rejects(Reflect.get(call, 'secret')())
  await t.rejects(channel.propose('secret'))
  await post('call/secret')
  const refunds = Array.from({ length: 3 }, () => ['command', '', 'refund'])
  t.strictSame(logged('audit', 'action', 'target', 'call'), [
    ...refunds,
    ...Array.from({ length: 3 }, () => ['command', '', undefined])
  ])
  t.strictSame(logged('slow', 'operation', 'prefix', 'call').slice(0, 5), [
    ...refunds,
    ...Array.from({ length: 2 }, () => ['question', '', 'balance'])
  ])
})

t.test('each way to call a machine publishes one trace with the name', async t => {
  const { node, connect, post } = await start(t)
  const traces: string[] = []
  const { start: starts } = tracingChannel('stretto:command')
  const note = (trace: unknown): void =>
    void traces.push(
      Object.values(trace as CallTrace)
        .join(' ')
        .trim()
    )
  starts.subscribe(note)
  t.teardown(() => starts.unsubscribe(note))
  for (const { call, query } of [machineClient<typeof machine>(node), connect('client')]) {
    await call.refund('secret', { idempotencyKey: 'secret' })
    await query.balance('secret')
    t.strictSame(traces.splice(0), ['propose refund', 'query balance'])
  }
  for (const path of ['call/refund', 'query/balance', 'call/secret', 'query/secret']) await post(path)
  t.strictSame(traces, ['propose refund', 'query balance', 'propose', 'query'])
})

t.test('a request with several calls has a bounded list of names', async t => {
  const describe = (calls: MsgpackValue) => {
    const body = Buffer.concat([Buffer.alloc(commandHeaderBytes - recordHeaderBytes), pack(calls)])
    return new MachineCalls(name => name.length === 1).describe(encodeProposal(clientFrameKind.command, body))
  }
  const callOf = (name: string): Uint8Array => packCall({ kind: callKind.application, name, input: null })
  t.equal(describe(Array.from('aabcdefghijk', callOf)).names(), 'a, b, c, d, e, f, g, h, i, j')
  t.equal(describe([...Array(256).fill(callOf('a')), callOf('b')]).names(), 'a')
  for (const malformed of [7, [null], [Uint8Array.of(0x93, 2)]]) t.equal(describe(malformed).names(), undefined)
  const newer = describe([callOf('newer')])
  t.equal(newer.names(), undefined)
  t.equal(newer.auditedCommands([], true)[0]!.call, 'newer', 'the leader has run it')
})
