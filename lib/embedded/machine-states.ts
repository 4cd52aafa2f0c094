// Several states of one machine in memory, which holds one at a time: that in use, and one that is built beside it.

import { AssertionError } from '../base/assert.ts'
import { isBytes } from '../base/bytes.ts'
import { StrettoError } from '../base/errors.ts'
import { textOfThrown } from '../base/message-text.ts'
import { catchRejection, printFailureOf } from '../base/process/guard.ts'
import { type MemoryMachine, newestForm, type StateContext } from '../state/application/memory-machine.ts'

/** The state of each machine before its first start: the log, which is replayed at the next one, begins there. */
const initialStates = new WeakMap<MemoryMachine, Uint8Array>()

function initialStateOf(machine: MemoryMachine): Uint8Array {
  const initial = initialStates.get(machine) ?? machine.save(newestForm(machine))
  initialStates.set(machine, initial)
  return initial
}

/** Gives the state of a machine to its successor of the same version. Throws what `save` or `load` throws. */
export function handOver(from: MemoryMachine, to: MemoryMachine): void {
  // The two objects may share their variables, so what the successor holds now need not be an initial state.
  initialStates.set(to, initialStateOf(from))
  load(to, new Uint8Array(from.save(newestForm(from))), newestForm(to))
}

/**
 * Why a machine does not hold the state that its node takes for loaded. It is an AssertionError, which ends the node:
 * any other error of `apply` would refuse a command on this replica only.
 */
const loadFailures = new WeakMap<MemoryMachine, AssertionError>()

function noteLoadFailure(machine: MemoryMachine, cause: unknown): void {
  printFailureOf('loading a state into the state machine')(cause)
  loadFailures.set(machine, new AssertionError(`the machine cannot load its state: ${textOfThrown(cause)}`))
}

function load(machine: MemoryMachine, state: Uint8Array, context: StateContext | undefined): void {
  loadFailures.delete(machine)
  catchRejection(machine.load(state, context), cause => noteLoadFailure(machine, cause))
}

/**
 * Each call of the returned function gives a machine that begins with the initial state of `machine`. They are
 * independent: the one that is called puts its own state into the machine first. `current` returns `machine`, or its
 * successor by `handOver`.
 */
export function separateStates(machine: MemoryMachine, current = (): MemoryMachine => machine): () => MemoryMachine {
  const initial = initialStateOf(machine)
  const form = newestForm(machine)
  let active: { saved: Uint8Array } | null = null
  return () => {
    const own = { saved: new Uint8Array(initial) }
    const activate = (): void => {
      if (active !== null) active.saved = current().save(form)
      active = own
    }
    const use = (errorOf = (failure: Error): Error => failure): MemoryMachine => {
      try {
        if (active !== own) {
          activate()
          load(current(), own.saved, form)
        }
      } catch (cause) {
        noteLoadFailure(current(), cause)
      }
      const failure = loadFailures.get(current())
      if (failure !== undefined) throw errorOf(failure)
      return current()
    }
    return {
      ...(machine.version !== undefined && { version: machine.version }),
      apply: (command, context) => copyOfAnswer(use().apply(command, context)),
      query: (question, context) => copyOfAnswer(use(unavailableError).query(question, context)),
      save: context => use().save(context),
      load: (bytes, context) => {
        if (active !== own) activate()
        load(current(), bytes, context)
      }
    }
  }
}

/** Another node can answer the query. */
function unavailableError({ message }: Error): StrettoError {
  return new StrettoError('UNAVAILABLE', message, { fate: 'not-applied' })
}

/** An answer may be a view of what the machine changes before the answer is sent. */
export function copyOfAnswer<T>(answer: T): T | Uint8Array {
  if (Buffer.isBuffer(answer)) return Buffer.from(answer)
  return isBytes(answer) ? new Uint8Array(answer) : answer
}
