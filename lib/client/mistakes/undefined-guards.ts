// Finds the guards of a write that are named but undefined, as a misspelt property or a missing entry makes them.
import { reportLoss } from './warning.ts'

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

/** @throws StrettoError BAD_REQUEST in a strict namespace */
export function checkGuards(call: string, options: object, { isStrict }: { readonly isStrict: boolean }): void {
  const values = options as Readonly<Record<string, unknown>>
  for (const name in values) {
    const substitute = values[name] === undefined && writeGuards.get(name)
    if (!substitute || (values[substitute] ?? false) !== false) continue
    const remedy = name === 'ifRevision' ? '`entry?.modRevision ?? 0`' : 'a value'
    const text = `ignores \`${name}: undefined\` and writes without it: pass ${remedy}, or leave the option out`
    reportLoss({ name: call, isStrict }, text)
  }
}
