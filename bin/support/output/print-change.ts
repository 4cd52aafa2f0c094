// Prints one change of a key: a line for people, JSON, or the value.
import type { Change } from '../../../lib/client/client.ts'
import { jsonOfEntry } from '../../../lib/node/json-entry.ts'
import {
  formatBytes,
  formatKey,
  jsonOfPrevious,
  type Output,
  printJson,
  printLine,
  printValue,
  styled
} from './print.ts'

export function printChange(change: Change<Uint8Array>, revision: number, output: Output, prev: boolean): void {
  if (output === 'json') printJson(jsonOfChange(change, revision))
  else if (output === 'table') printLine(lineOf(change, prev))
  else printValue(change.entry.value ?? '')
}

export function jsonOfChange(change: Change<Uint8Array>, revision: number): object {
  const { type, entry, previous } = change
  return {
    revision,
    type,
    ...jsonOfEntry(entry),
    ...(previous !== undefined && { previous: jsonOfPrevious(previous) }),
    ...(change.type === 'delete' && change.cause !== undefined && { cause: change.cause })
  }
}

function lineOf(change: Change<Uint8Array>, prev: boolean): string {
  const { entry, previous } = change
  const before = prev && previous ? styled('dim', `  was ${formatBytes(previous.value)}`) : ''
  const revision = String(entry.modRevision).padStart(8)
  const key = formatKey(entry.keyBytes ?? entry.key)
  if (change.type === 'put')
    return `${revision}  ${styled('cyan', 'put   ')}  ${key}  ${formatBytes(change.entry.value)}${before}`
  const cause = change.cause === undefined ? '' : '  (lease expired)'
  return `${revision}  ${styled('red', 'delete')}  ${key}${cause}${before}`
}
