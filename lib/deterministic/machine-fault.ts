// Decides whether a machine in memory may start, in a node and in the simulator.
import { isBytes } from '../base/bytes.ts'
import { invalidText } from '../state/application/command-execution.ts'
import { isJsonMachine, type MemoryMachine, newestForm, SaveContext } from '../state/application/memory-machine.ts'

const wrapperText =
  'the machine wraps a jsonMachine with timers or effects, which would never run: ' +
  'wrap your own object before you pass it to jsonMachine'

/** A wrapper hides its `jsonMachine`, and may change the context and the bytes. But it must call its `save`. */
let hasSavedTasks = false

export function noteSaveWithTasks(): void {
  hasSavedTasks = true
}

/** Returns why the machine must not start; null if it may. Throws what `save` throws. */
export function memoryMachineFault(machine: MemoryMachine): string | null {
  hasSavedTasks = false
  const state: unknown = machine.save(newestForm(machine))
  if (hasSavedTasks && !isJsonMachine(machine)) return wrapperText
  return isBytes(state) ? heldVersionFault(machine) : invalidText('save', state)
}

/**
 * Returns why the previous release could not return although the machine holds its version back; null if it can. A
 * `save` that ignores the version writes the newest form. That release would refuse it, and replay the log instead.
 */
function heldVersionFault(machine: MemoryMachine): string | null {
  const { version = 1, automaticVersionMax: held = version } = machine
  if (held >= version) return null
  const context = new SaveContext(held, version)
  machine.save(context.forMachine)
  const remedy = 'always reads `context.version` and writes that form, which the previous release must be able to load'
  return context.newerForm === 0 ? null : `the machine holds its version back, so it needs a \`save\` that ${remedy}`
}
