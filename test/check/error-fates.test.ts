// Errors whose code does not imply whether the request was applied need an explicit fate.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { errorCodes, StrettoError } from '../../lib/base/errors/errors.ts'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))

t.test('errors that can end a request at any time have the fate `unknown` by default', async t => {
  const open = errorCodes.filter(code => new StrettoError(code, '').fate === 'unknown')
  t.same(open, ['NOT_LEADER', 'TIMED_OUT', 'UNAVAILABLE', 'SESSION_EXPIRED', 'STOPPED'])
  for (const code of errorCodes) {
    t.equal(new StrettoError(code, '', { fate: 'unknown' }).fate, 'unknown')
    t.equal(new StrettoError(code, '', { fate: 'not-applied' }).fate, 'not-applied')
  }
})

t.test('the library always sets the fate of such errors', async t => {
  const isOpen = (code: string): boolean => !errorCodes.some(known => known === code && fateAlone(known) !== 'unknown')
  let count = 0
  const files = ['lib', 'bin'].flatMap(directory => {
    return visiblePathsUnder(join(root, directory)).map(name => join(directory, name))
  })
  for (const path of files.filter(name => name.endsWith('.ts'))) {
    const text = readFileSync(join(root, path), 'utf8')
    for (const { index } of text.matchAll(/new StrettoError\(/g)) {
      const call = parenthesised(text.slice(index + 'new StrettoError'.length))
      const code = /^\(\s*'([A-Z_]+)'/.exec(call)?.[1] ?? ''
      count++
      // `details`: of a function whose callers name it.
      if (isOpen(code) && !/\bfate\b|\bdetails\)$/.test(call)) {
        t.fail(`${path}:${text.slice(0, index).split('\n').length} names no fate: ${call}`)
      }
    }
  }
  t.ok(count > 100, `${count} errors`)
})

function fateAlone(code: (typeof errorCodes)[number]): string {
  return new StrettoError(code, '').fate
}

/** The text from the first parenthesis to the one that closes it. */
function parenthesised(text: string): string {
  let depth = 0
  for (let at = 0; at < text.length; at++) {
    if (text[at] === '(') depth++
    else if (text[at] === ')' && --depth === 0) return text.slice(0, at + 1)
  }
  return text
}
