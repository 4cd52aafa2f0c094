// A `jsonMachine` whose disk is full still answers queries, and lets an operator remove the tasks that have filled it.
import fileSystem, { fstatSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { jsonClient } from '../../lib/client/machine/json-client.ts'
import { jsonMachine, type TaskContext } from '../../lib/deterministic/json-machine.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { callKind } from '../../lib/machine/calls.ts'
import { sendCommand } from '../../lib/machine/client.ts'
import { timer } from '../../lib/machine/machine.ts'
import { DiskSpace } from '../../lib/node/health/disk-space.ts'
import { replaceFunction } from '../helpers/replace-function.ts'
import { until } from '../helpers/time/awaited.ts'

const state = { reminder: timer() }

async function started(dataDir: string) {
  const reminders = {
    count: 0,
    apply(key: string, context: TaskContext<typeof state>): void {
      this.count++
      context.state.reminder.after(key, '1h')
    },
    query(): number {
      return this.count
    }
  }
  const machine = jsonMachine(reminders, { state, timers: { reminder() {} } })
  const lines: string[] = []
  const record = (_: unknown, line: string): void => void lines.push(line)
  const log = { info() {}, warn: record, error: record }
  const node = await startNode({ dataDir, listen: '127.0.0.1:0', ballast: '0', machine, log })
  const client = jsonClient<typeof reminders>(node)
  await client.propose('rent')
  return { node, client, lines }
}

t.test('a save that does not fit is a failed save, and leaves no part behind', async t => {
  const dataDir = t.testdir({})
  const { node, client, lines } = await started(dataDir)
  t.teardown(() => node.stop())
  const partialSaves = (): string[] =>
    readdirSync(dataDir, { recursive: true, encoding: 'utf8' })
      .filter(name => name.endsWith('machine.next'))
      .map(name => join(dataDir, name))
  const { write } = fileSystem
  const restore = replaceFunction(t, 'write', (file: number, ...rest: unknown[]) => {
    const isSave = partialSaves().some(path => statSync(path, { throwIfNoEntry: false })?.ino === fstatSync(file).ino)
    if (!isSave) return Reflect.apply(write, fileSystem, [file, ...rest]) as unknown
    const done = rest.at(-1) as (error: Error) => void
    return setImmediate(done, Object.assign(new Error('no space left'), { code: 'ENOSPC' }))
  })
  await client.propose('tax')
  await until('the save has failed', () => lines.some(line => /cannot save its state.*no space left/.test(line)))
  await until('the partial save is removed', () => partialSaves().length === 0)
  t.equal(await client.query(undefined), 2)
  restore()
  await until('the next save succeeds', () => lines.includes('the machine has saved its state again'))
})

t.test('a nearly full disk refuses commands, but not the cancellation or the retry of a task', async t => {
  const { node, client } = await started(t.testdir({}))
  const original = Object.getOwnPropertyDescriptor(DiskSpace.prototype, 'level')!
  Object.defineProperty(DiskSpace.prototype, 'level', { ...original, get: () => 'scarce' })
  t.teardown(async () => {
    Object.defineProperty(DiskSpace.prototype, 'level', original)
    await node.stop()
  })
  await t.rejects(client.propose('tax'), { code: 'NO_SPACE', message: 'the disk is nearly full: free disk space' })
  const input = { kind: 'timer', name: 'reminder', keys: ['rent'] }
  for (const name of ['retry', 'cancel'])
    await t.resolves(sendCommand(node, { kind: callKind.administration, name, input }))
})
