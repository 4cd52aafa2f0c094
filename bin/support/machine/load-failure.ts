// Describes why a module could not be imported: the file and line of the mistake, and the whole message, in one line.
import { isAbsolute, relative, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'
import { causesOf } from '../../../lib/base/errors/error-causes.ts'
import { isError } from '../../../lib/base/errors/errors.ts'
import { shorten } from '../../../lib/base/errors/message-text.ts'
import { systemErrorCode } from '../../../lib/base/errors/usage-error.ts'
import { rootDirectory } from '../../launcher.ts'

/** This is enough for a schema that complains about a hundred settings. */
const messageLengthMax = 20_000
const ownDirectories = ['bin/', 'dist/', 'lib/'].map(name => fileURLToPath(new URL(name, rootDirectory)))
const headingPattern = /^(.+):(\d+)\n/g
const framePattern = /^ {4}at (?:async )?(?:[^/\\\n]* \()?(.+):(\d+):\d+\)?$/gm

export function describeLoadFailure(thrown: unknown): string {
  if (!isError(thrown)) return `it has thrown ${oneLine(inspect(thrown))}`
  if (systemErrorCode(thrown) === 'ERR_UNKNOWN_FILE_EXTENSION' && /"\.[cm]?ts"/.test(thrown.message))
    return "this Node does not run TypeScript: use Node 22.18 or newer, or install tsx and set NODE_OPTIONS='--import tsx'"
  const messages = causesOf(thrown).map(error => oneLine(String(error.message || (systemErrorCode(error) ?? error))))
  const location = locationOf(thrown)
  return `${location === null ? '' : `${location}: `}${messages.join('; caused by ')}`
}

/** Returns the innermost line of the application, because the mistake is rarely in the library that has noticed it. */
function locationOf(error: Error): string | null {
  if (error.name === 'SyntaxError') addHeadingToStack(error)
  const stack = String(error.stack)
  const found = [...stack.matchAll(headingPattern), ...stack.matchAll(framePattern)]
    .map(([, file = '', line]) => ({ path: file.startsWith('file:///') ? fileURLToPath(file) : file, line }))
    .filter(({ path }) => isAbsolute(path) && !ownDirectories.some(directory => path.startsWith(directory)))
    .find(({ path }) => !path.split(sep).includes('node_modules'))
  return found === undefined ? null : `${relative('.', found.path)}:${found.line}`
}

/**
 * Node keeps the location of a syntax error in an ES module in a private field. It puts that location above the stack
 * when the error leaves a script that runs with `displayErrors`.
 */
function addHeadingToStack(error: Error): void {
  try {
    runInNewContext('throw error', { error }, { displayErrors: true })
  } catch {
    // This is the same error.
  }
}

function oneLine(text: string): string {
  return shorten(text.trim().replaceAll(/\s+/g, ' '), messageLengthMax)
}
