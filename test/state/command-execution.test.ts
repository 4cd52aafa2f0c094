// Commands of an application's machine: executed in turns, in order, and never after the end of the run.
import { t } from 'tap'
import { blockHeaderBytes, commandsIn } from '../../lib/protocol/record.ts'
import { CommandExecution } from '../../lib/state/application/command-execution.ts'
import type { CommandBatch, Outcomes } from '../../lib/state/state-machine.ts'
import { commandProposal, MachineLog, sessionOf } from '../helpers/machine/machine-harness.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

const session = sessionOf(1, 1)

/** Records of ten commands, each of which takes `commandMs`. */
function slowCommands(commandMs: number) {
  const time = new VirtualTime()
  const env = time.env('machine')
  const executed: string[] = []
  const apply = (command: Uint8Array): void => {
    executed.push(Buffer.from(command).toString())
    time.now += commandMs
  }
  const log = new MachineLog()
  const batches: CommandBatch[] = [0, 10, 20].map(from => {
    const commands = Array.from({ length: 10 }, (_, at) => String(from + at))
    const block = log.cut(1, commandProposal({ session, serial: from + 1, commands }))
    const at = blockHeaderBytes
    const [packed, count] = [commandsIn(block.bytes, at), commands.length]
    return { index: block.first, time: 1, kind: 'command', commands: packed, count, skip: null, block, at }
  })
  return { time, env, executed, batches, execution: new CommandExecution({ apply }, env) }
}

t.test('long work leaves time for others between the commands', async t => {
  const { time, env, executed, batches, execution } = slowCommands(1)
  const waits: number[] = []
  let askedAt = 0
  const ask = (): void => {
    waits.push(time.now - askedAt)
    askedAt = time.now
    env.defer(ask)
  }
  env.defer(ask)
  const outcomes: Outcomes[] = []
  // A long run answers early, and its owner passes the remaining records again.
  const runRest = (): void =>
    execution.run(batches.slice(outcomes.length), (_, found) => {
      if (outcomes.push(...found) < batches.length) env.defer(runRest)
    })
  runRest()
  t.ok(time.until(() => outcomes.length === batches.length))
  t.same(
    executed,
    Array.from({ length: 30 }, (_, at) => String(at))
  )
  t.same(
    outcomes,
    [2, 12, 22].map(revision => ({ revision, each: null }))
  )
  t.ok(Math.max(...waits) <= 4, `a turn takes ${Math.max(...waits)} ms`)
})

t.test('nothing is executed after the end of the run', async t => {
  const { time, executed, batches, execution } = slowCommands(3)
  execution.run(batches, () => t.fail('a stopped call has no result'))
  const { length } = executed
  t.ok(length > 0 && length < 30)
  execution.stop()
  time.run(1_000)
  t.equal(executed.length, length)
})
