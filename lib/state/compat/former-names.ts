// Lets a machine of an application use the former names of some members of `StateMachine`.
import type { StateMachine } from '../state-machine.ts'

const currentNames = [
  ['lend', 'attachLog'],
  ['passed', 'recordSkipped'],
  ['leaves', 'prepareCompaction'],
  ['assist', 'answerRepair']
] as const

/** Returns the machine, which now also has each such member under the name that a node calls. */
export function withCurrentNames(machine: StateMachine): StateMachine {
  for (const [former, current] of currentNames) {
    const value = machine[former]?.bind(machine)
    if (value !== undefined) Object.defineProperty(machine, current, { value, configurable: true })
  }
  return machine
}
