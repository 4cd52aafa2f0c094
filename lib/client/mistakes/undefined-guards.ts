// Warns if an option that guards a write is named but undefined, as a misspelt property or a missing entry makes it.
import { warnOfMistake } from './warning.ts'

/** The options that restrict a write. Each is mapped to the option that can take its place, or else to itself. */
export const writeGuards: ReadonlyMap<string, string> = new Map([
  ['ifRevision', 'ifAbsent'],
  ['ifAbsent', 'ifRevision'],
  ['fencing', 'fencing'],
  ['lease', 'ttl'],
  ['createRevision', 'createRevision'],
  ['if', 'if'],
  ['from', 'prefix'],
  ['to', 'prefix']
])

export function warnOfUndefinedGuards(call: string, options: object): void {
  const values = options as Readonly<Record<string, unknown>>
  for (const name in values) {
    const substitute = values[name] === undefined && writeGuards.get(name)
    if (!substitute || (values[substitute] ?? false) !== false) continue
    const remedy = name === 'ifRevision' ? '`entry?.modRevision ?? 0`' : 'a value'
    warnOfMistake(call, `ignores \`${name}: undefined\` and writes without it: pass ${remedy}, or leave the option out`)
  }
}
