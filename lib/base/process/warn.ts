// Warnings of code that runs both in Node and in browsers.
import { deepenStacks } from '../errors/stack-depth.ts'

/** Emits a warning of the process, or writes to the console where there is no process. */
export function warn(text: string): void {
  const { process } = globalThis as { process?: { emitWarning?(text: string): void } }
  const restoreStacks = deepenStacks()
  if (process?.emitWarning === undefined) console.warn(text)
  else process.emitWarning(text)
  restoreStacks()
}
