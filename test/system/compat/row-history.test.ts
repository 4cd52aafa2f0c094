// 0.17.0 refuses the data of a machine with a history, and opens them again once the history has been erased.
import { join } from 'node:path'
import type * as Machines from 'stretto/machine'
import type * as Nodes from 'stretto/node'
import { t } from 'tap'
import { silentLog } from '../../../lib/node/run/log.ts'
import { freeBasePort } from '../../helpers/cluster/free-base-port.ts'
import { runCommand } from '../../helpers/cluster/run-command.ts'
import { type Program, presentProgram, releasedProgram, releaseNamed } from './released-program.ts'

t.test('0.17.0 refuses a history, leaves it intact, and works after the way back', async t => {
  const [dataDir, listen] = [join(t.testdir({}), 'data'), `127.0.0.1:${await freeBasePort()}`]
  const start = async (program: Program, option: { history?: '7d' | false }) => {
    const { defineMachine, machineClient, table } = await program.loadEntry<typeof Machines>('./machine')
    const { startNode } = await program.loadEntry<typeof Nodes>('./node')
    const machine = defineMachine({
      ...option,
      state: { notes: table<string>() },
      commands: { write: ({ state }, note: string) => state.notes.set('a', note) },
      queries: { note: ({ state }) => state.notes.get('a') }
    })
    const node = await startNode({ machine, dataDir, listen, ballast: '0', log: silentLog })
    t.teardown(() => node.stop())
    await node.ready({ timeout: '60s' })
    return { ...machineClient<typeof machine>(node), stop: () => node.stop() }
  }
  const [present, earlier] = [presentProgram, await releasedProgram(releaseNamed('18fd54fe'))]
  let app = await start(present, { history: '7d' })
  await app.call.write('kept')
  // A backup waits for a flush of the state.
  await runCommand(['snapshot', 'save', join(dataDir, '..', 'backup'), '--endpoints', listen])
  await app.stop()
  await t.rejects(start(earlier, {}), /written in format 4.*use a newer version/)

  app = await start(present, {})
  const values = []
  for await (const { changes } of app.history('notes', 'a')) values.push(changes[0]!.value)
  t.strictSame(values, ['kept'])
  await app.stop()

  app = await start(present, { history: false })
  t.equal((await runCommand(['compact', '--physical', '--endpoints', listen])).code, 0)
  await app.stop()
  t.equal(await (await start(earlier, {})).query.note(), 'kept')
})

t.test('a node of 0.17.0 refuses callers, histories and corrections with the advice to upgrade', async t => {
  const [dataDir, listen] = [join(t.testdir({}), 'data'), `127.0.0.1:${await freeBasePort()}`]
  const earlier = await releasedProgram(releaseNamed('18fd54fe'))
  const { defineMachine, table } = await earlier.loadEntry<typeof Machines>('./machine')
  const { startNode } = await earlier.loadEntry<typeof Nodes>('./node')
  const machine = defineMachine({
    state: { notes: table<string>() },
    commands: { write: ({ state }, note: string) => state.notes.set('a', note) }
  })
  const node = await startNode({ machine, dataDir, listen, ballast: '0', log: silentLog })
  t.teardown(() => node.stop())
  await node.ready({ timeout: '60s' })
  const input = '{"table":"notes","key":"a","value":"x"}'
  const calls = [
    ['call', 'write', '"x"', '--caller', 'user=u1'],
    ['machine', 'changes'],
    ['machine', 'history', 'notes', '"a"'],
    ['machine', 'correct', '-'],
    ['machine', 'correct', '-', '--yes']
  ]
  for (const args of calls) {
    const { code, err } = await runCommand([...args, '--endpoints', listen], { input })
    t.match([code, err], [1, /: upgrade all nodes to 0\.18\.0\n$/], args.join(' '))
  }
  t.equal((await runCommand(['machine', 'rows', 'notes', '--endpoints', listen])).out, '')
})
