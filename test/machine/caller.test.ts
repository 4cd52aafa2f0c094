// The caller of a command reaches its rule, its batch and its failure, and decides nothing else.
import { t } from 'tap'
import { callKind, openCall, packCall } from '../../lib/machine/calls.ts'
import { defineMachine, table, timer } from '../../lib/machine/machine.ts'
import { testMachine } from '../../lib/machine/testing/test-machine.ts'
import { treeOf } from '../../lib/protocol/machine/values.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { ManualLeader } from '../helpers/machine/manual-leader.ts'

let block = (): void => {}
const machine = defineMachine({
  history: '1d',
  state: { notes: table<string>(), later: timer() },
  commands: {
    note({ state, caller }, key: string) {
      state.notes.set(key, caller?.['user'] ?? 'nobody')
      state.later.after(key, '1m')
      return { user: state.notes.get(key), isFrozen: Object.isFrozen(caller) }
    },
    bug() {
      throw new Error('a bug')
    },
    slow: (_context, _input: number) => block()
  },
  timers: { later: ({ state, caller }, key) => state.notes.set(key, `timer of ${caller?.['user'] ?? 'nobody'}`) }
})
const callOf = (name: string, input: unknown, caller: unknown): Uint8Array =>
  packCall({ kind: callKind.application, name, input }, undefined, caller)

t.test('a rule and its batch get the caller, a timer gets none, and a receipt ignores it', async t => {
  const { call, advance, history } = testMachine(machine)
  const first = { user: 'zoë', isFrozen: true }
  t.strictSame(await call.note('a', { idempotencyKey: 'k', caller: { user: 'zoë', request: undefined } }), first)
  t.strictSame(await call.note('a', { idempotencyKey: 'k', caller: { user: 'sam' } }), first)
  t.strictSame(await call.note('a', { idempotencyKey: 'k' }), first)
  advance('1m')
  const seen = []
  for await (const { caller, changes } of history('notes', 'a')) seen.push([caller, changes[0]!.value])
  t.strictSame(seen, [
    [{ user: 'zoë' }, 'zoë'],
    [undefined, 'timer of nobody']
  ])
})

t.test('client and leader refuse the same callers', t => {
  const refusal = { code: 'BAD_REQUEST', reason: 'invalid-input' }
  const tooLong = { user: 'ë'.repeat(250), request: 'ab' }
  for (const caller of [tooLong, { user: 7 }, { user: 'a\nb' }, { 'a b': 'c' }, 'sam', null, ['a'], new Map()]) {
    t.throws(() => callOf('note', 'a', caller), refusal)
    t.throws(() => openCall(pack([callKind.withCaller, 'note', [null, 'a', treeOf(caller, 2)]])), refusal)
  }
  t.equal(openCall(callOf('note', 'a', { ...tooLong, request: 'a' })).caller!['request'], 'a')
  t.throws(() => openCall(pack([callKind.withCaller, 'note', [null, 'a']])), refusal)
  t.end()
})

t.test('the warning of a bug names the caller', t => {
  const leader = new ManualLeader(machine)
  leader.executor.execute(callOf('bug', null, { request: 'r1' }), leader.terms)
  t.match(leader.warnings, [{ cause: 'failed', caller: { request: 'r1' } }])
  t.end()
})

t.test('a suspended input is suspended for every caller, and other inputs are not', t => {
  const leader = new ManualLeader(machine)
  let runs = 0
  block = () => void (leader.now += ++runs === 1 ? 1_000 : 0)
  leader.executor.execute(callOf('slow', 1, { request: 'r1' }), leader.terms)
  leader.failOver()
  for (const caller of [{ request: 'r2' }, undefined]) leader.executor.execute(callOf('slow', 1, caller), leader.terms)
  t.equal(runs, 1)
  leader.executor.execute(callOf('slow', 2, { request: 'r1' }), leader.terms)
  t.equal(runs, 2)
  t.end()
})
