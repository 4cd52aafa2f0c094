// Reads a secret that must not be in the arguments of a process or in the history of a shell: from the terminal without
// showing it, from a variable, or the first line of standard input.
import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { errorText, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { checkEncoding, checkPassword } from '../../../lib/base/text/pasted-value.ts'
import { textOf } from '../../../lib/base/text/text.ts'
import { secretLineIn } from '../../../lib/network/secret-file.ts'
import { withoutFinalLineBreak } from '../../../lib/network/secret-value.ts'
import { exitCode } from '../process/exit-code.ts'
import { readInput } from './read-input.ts'

const secretBytesMax = 4_096

/** Prompts for a secret. Standard input must be a terminal. */
export async function askSecret(prompt: string): Promise<string> {
  const hidden = new Writable({ write: (_text, _encoding, done) => done() })
  const terminal = createInterface({ input: process.stdin, output: hidden, terminal: true, historySize: 0 })
  terminal.once('SIGINT', () => {
    terminal.close()
    process.stderr.write('\n')
    process.exit(exitCode.interrupted)
  })
  process.stderr.write(prompt)
  const answer = await terminal.question('')
  terminal.close()
  process.stderr.write('\n')
  // Standard input pauses in the next tick. What begins to read it before that would wait for ever.
  await new Promise(resolve => setImmediate(resolve))
  return checkEncoding('the typed text', answer)
}

/** @throws UsageError */
export async function readPipedSecret(): Promise<string> {
  const bytes = await readInput(secretBytesMax)
  try {
    return secretLineIn('standard input', textOf(bytes))
  } catch (error) {
    throw error instanceof UsageError ? error : new UsageError(`cannot read standard input: ${errorText(error)}`)
  }
}

/**
 * Empty if the variable is not set. A platform that fills a variable from a file keeps its last line break.
 * @throws UsageError
 */
export function secretInEnvironment(variable: string): string {
  const text = checkEncoding(variable, process.env[variable] ?? '')
  return checkPassword(variable, text.endsWith('\n') ? withoutFinalLineBreak(text) : text)
}
