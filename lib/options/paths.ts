// Reads a path, and refuses one that a shell, a template or an env file has not expanded: it would
// name another directory.

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import type { TextPart } from '../base/errors/option-text.ts'
import { usageError } from '../base/errors/usage-error.ts'
import { checkVisible, checkWord } from '../base/text/pasted-value.ts'
import { looksLikeSecret, misplacedSecretText } from '../network/secret-file.ts'
import { isPem } from '../network/tls/pem.ts'

const faults: readonly (readonly [pattern: RegExp, fault: string])[] = [
  [/^~/, "begins with '~', which only a shell expands: write the whole path"],
  [/\s#(?!\d)/, 'has a comment after the path: put the comment on its own line'],
  [/\s[A-Z][A-Z\d_]*=/, 'has another variable after the path: put each on its own line'],
  [/^[a-z][a-z\d+.-]*:\/\//i, 'is a URL: write a path'],
  [
    /[`*]|\{\{|<.+>|\$[\w({]|%\w+%|%[a-z](?!\w)|%[\da-f]{2}/i,
    'contains an unexpanded placeholder: write the path that it stands for'
  ],
  [
    /(?:^|[\\/])(?:undefined|null|NaN|\[object \w+\])(?:[\\/]|$)/,
    'has a value that is not set in the program that wrote it: write the whole path'
  ],
  [/"|[,;]$/, 'has a quotation mark, or a comma or semicolon at its end: remove it']
]
const backslashFault = 'has a backslash, which separates directories only on Windows: write /'

/**
 * Returns the path as it is written. `source` says where it comes from, and `directory` is the base of relative paths.
 * A path that exists is the one that was meant, whatever its name is.
 * @throws UsageError
 */
export function readPath(source: TextPart, text: string, directory = process.cwd()): string {
  checkWord(source, text)
  if (text === '' || existsSync(resolve(directory, text))) return text
  return checkPathText(source, text)
}

/**
 * Returns the path in the option `name`; the options of TLS take PEM itself, too. A secret in the place of its file is
 * not repeated in the error.
 * @throws UsageError
 */
export function readOptionPath(source: TextPart, name: string, text: string, directory = process.cwd()): string {
  if (name.startsWith('tls-') && isPem(text)) return text
  const isForSecret = /secret|key|token|password/.test(name)
  const isSecret = isForSecret && (isPem(text) || looksLikeSecret(text))
  if (isSecret && !existsSync(resolve(directory, text))) throw usageError`${source} ${misplacedSecretText}`
  return readPath(source, text, directory)
}

/** Returns a path that cannot be looked up, such as the prefix in a bucket. @throws UsageError */
export function checkPathText(source: TextPart, text: string): string {
  checkVisible(source, text)
  const fault = faults.find(([pattern]) => pattern.test(text))?.[1]
  if (fault !== undefined) throw usageError`${source} ${fault}`
  if (process.platform !== 'win32' && text.includes('\\')) throw usageError`${source} ${backslashFault}`
  return text
}
