// The dates and ids of commands depend on the log alone, and not on how it is applied or when a replica restarts.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import type { CommandContext } from '../../lib/state/application/command-context.ts'
import { switchVersion } from '../../lib/state/switch.ts'
import { basisRecord, versionRecord } from '../../lib/state/system-records.ts'
import { commandProposal, MachineLog, Replica, sessionOf, Tally } from '../helpers/machine/machine-harness.ts'

type Draw = readonly [now: number, id: string] | null

/** Returns a replica, and what each of its commands has got. A replay replaces the entry of its command. */
function drawingReplica(): { readonly replica: Replica; readonly draws: Draw[] } {
  const draws: Draw[] = []
  const apply = (_: Uint8Array, context: CommandContext): null => {
    draws[context.serial - 1] = context.now === undefined ? null : [context.now.getTime(), context.randomId()]
    return null
  }
  return { replica: new Replica(undefined, () => Object.assign(new Tally(), { apply })), draws }
}

const steps = fc.array(
  fc.record({
    passedMs: fc.nat(50),
    record: fc.oneof(fc.constant('command' as const), fc.constant('switch' as const), fc.nat(300)),
    afterwards: fc.constantFrom('nothing', 'flush', 'restart')
  }),
  { maxLength: 40, size: 'max' }
)

t.test('each command gets the date of its basis, or that of the command before it if that is later', async t => {
  const session = sessionOf(1, 1)
  fc.assert(
    fc.property(steps, list => {
      const log = new MachineLog()
      const restarted = drawingReplica()
      const expected: (number | null)[] = []
      let [time, offsetMs] = [1, null as number | null]
      for (const { passedMs, record, afterwards } of list) {
        time += passedMs
        if (record === 'command') {
          expected.push(offsetMs === null ? null : Math.max(time + offsetMs, expected.at(-1) ?? 0))
          log.cut(time, commandProposal({ session, serial: expected.length, commands: ['x'] }))
        } else if (record === 'switch' || offsetMs === null) {
          offsetMs ??= 0
          log.cut(time, versionRecord(switchVersion))
        } else {
          offsetMs = record
          log.cut(time, basisRecord({ offsetMs, seed: String(time).padStart(32, '0') }))
        }
        restarted.replica.apply(...log.above(restarted.replica.machine.applied.index))
        if (afterwards === 'flush') restarted.replica.flush()
        if (afterwards === 'restart') restarted.replica.restart()
      }
      restarted.replica.apply(...log.above(restarted.replica.machine.applied.index))
      const atOnce = drawingReplica()
      atOnce.replica.apply(...log.above(0))
      assert.deepEqual(
        atOnce.draws.map(draw => draw?.[0] ?? null),
        expected
      )
      assert.deepEqual(restarted.draws, atOnce.draws)
      assert.deepEqual(restarted.replica.machine.sidecar(), atOnce.replica.machine.sidecar())
    })
  )
  t.pass('no counterexample')
})
