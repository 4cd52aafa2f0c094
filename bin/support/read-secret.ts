// Reads a secret that must not be in the arguments of a process or in the history of a shell: from the terminal without
// showing it, from a file, or the first line of standard input.
import { readFileSync } from 'node:fs'
import { createInterface } from 'node:readline/promises'
import { Writable } from 'node:stream'
import { textOf } from '../../lib/base/text.ts'
import { errorText, systemErrorCode, UsageError } from '../../lib/base/usage-error.ts'
import { checkEncoding, checkPassword } from '../../lib/options/pasted-value.ts'
import { exitCode } from './exit-code.ts'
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

/** The text of the file without empty lines at its end. @throws UsageError */
export function readSecretFile(option: string, file: string): string {
  let text: string
  try {
    text = textOf(readFileSync(file))
  } catch (error) {
    // Somebody may have written the secret itself.
    if (systemErrorCode(error) === 'ENOENT' && !file.includes('/'))
      throw new UsageError(`cannot read the file of ${option}: there is no such file in this directory`)
    // The text of a system error names the file itself.
    const name = systemErrorCode(error) === undefined ? `${file}, ` : ''
    throw new UsageError(`cannot read the file of ${option}: ${name}${errorText(error)}`)
  }
  return secretIn(`the file of ${option}`, text, file)
}

/** @throws UsageError */
export async function readPipedSecret(): Promise<string> {
  const bytes = await readInput(secretBytesMax)
  try {
    return secretIn('standard input', textOf(bytes))
  } catch (error) {
    throw error instanceof UsageError ? error : new UsageError(`cannot read standard input: ${errorText(error)}`)
  }
}

/** Empty if the variable is not set. @throws UsageError */
export function secretInEnvironment(variable: string): string {
  return checkPassword(variable, checkEncoding(variable, process.env[variable] ?? ''))
}

function secretIn(source: string, text: string, file = ''): string {
  const secret = text.replace(/[\r\n]\s*$/, '')
  if (secret !== '' && !secret.includes('\n'))
    return checkPassword(file === '' ? source : `${source}, ${file},`, secret)
  const found = secret === '' ? 'is empty' : 'has several lines'
  throw new UsageError(`${source} ${found}: write the password or token in a single line`)
}
