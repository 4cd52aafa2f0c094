// Prints the result of `stretto undo --writes`, or its preview.
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { keyBytes } from '../../lib/protocol/kv/key-text.ts'
import type { KeptTransaction } from '../../lib/undo/writes/undo-batch.ts'
import type { UndoReport } from '../../lib/undo/writes/undo-report.ts'
import type { UndoWritesResult } from '../../lib/undo/writes/undo-writes.ts'
import { formatBytes, formatKey, type Output, printJson, printLine, printValue } from './print.ts'

interface PrintedUndo extends UndoWritesResult {
  readonly after: number
  readonly isPreview: boolean
}

const linesShown = 20
const valueCharactersShown = 60

export function printUndo(undo: PrintedUndo, output: Output): void {
  if (output === 'json') printJson(jsonOf(undo))
  else if (output === 'value') printValue(undo.report.undone)
  else printText(undo)
  for (const note of notesOf(undo)) process.stderr.write(`${note}\n`)
}

/** Says how many transactions are kept for each reason; empty if none is. */
export function keptSummary({ kept }: UndoReport): string {
  const explanations: Record<KeptTransaction['reason'], string> = {
    conflict: 'a later write that stays has changed the same key',
    counterInUse:
      'a later write that stays may use an id from a counter (if none does, select its key alone or add --all-counters)',
    counterSetBack:
      'records would return without their counter (also select the undo of the counter, or add --all-counters)',
    unknownTtl: 'the history does not have the ttl of a key (add --from URL, or --ttl)',
    index: 'an index refuses an earlier value (remove the cause and run the command again)',
    tooLarge: 'the undo does not fit into one transaction (add --paged)'
  }
  return Object.entries(explanations)
    .flatMap(([reason, explanation]) => {
      const { length } = kept.filter(each => each.reason === reason)
      return length === 0 ? [] : `${counted(length, 'transaction')} cannot be taken back, because ${explanation}`
    })
    .join('; ')
}

function jsonOf({ report, after, until, isPreview }: PrintedUndo): object {
  const { undone, alreadyUndone, internal, removedJobs, untouchedJobs, keys } = report
  const keyField = (key: string): object => jsonOfBytes('key', keyBytes(key))
  return {
    written: !isPreview,
    at: after,
    until,
    transactions: undone,
    keys: keys.size,
    alreadyUndone,
    internal,
    expired: expiredKeys(report),
    removedJobs,
    untouchedJobs,
    first: [...keys]
      .slice(0, linesShown)
      .map(([key, value]) => ({ ...keyField(key), action: typeof value === 'string' ? 'delete' : 'put' })),
    counters: [...report.counters].map(keyField),
    kept: report.kept.map(({ key, isPartial, ...rest }) => ({ ...rest, ...keyField(key), partial: isPartial }))
  }
}

function printText({ report, after, until, isPreview }: PrintedUndo): void {
  const { keys, kept, undone, removedJobs } = report
  for (const [key, value] of [...keys].slice(0, linesShown))
    printLine(typeof value === 'string' ? `delete  ${shownKey(key)}` : `put     ${shownKey(key)}  ${shownValue(value)}`)
  if (keys.size > linesShown) printLine(`and ${counted(keys.size - linesShown, 'more key')}`)
  for (const each of kept.slice(0, linesShown)) printLine(keptLine(each))
  if (kept.length > linesShown) printLine(`and ${kept.length - linesShown} more: -o json lists all kept transactions`)
  const jobs = removedJobs === 0 ? '' : ` and ${counted(removedJobs, 'waiting job')}`
  const what = `${counted(undone, 'transaction')} with ${counted(keys.size, 'key')}${jobs}`
  printLine(`revisions ${after + 1} to ${until}: ${what} ${isPreview ? 'would be taken back' : 'taken back'}`)
}

function keptLine({ revision, reason, key, changedAt, refusal, isPartial }: KeptTransaction): string {
  const reasons = {
    conflict: `${shownKey(key)} was changed again at revision ${changedAt}`,
    counterInUse: `${shownKey(key)} may have issued an id that revision ${changedAt} uses`,
    counterSetBack: `the counter ${shownKey(key)} was set back at revision ${changedAt}`,
    unknownTtl: `the earlier ttl of ${shownKey(key)} is unknown`,
    index: refusal,
    tooLarge: `the undo of ${shownKey(key)} and its other keys does not fit into one transaction`
  }
  return `keep    ${isPartial ? 'the rest of ' : ''}revision ${revision}: ${reasons[reason]}`
}

function notesOf({ report, until, isRepeated }: PrintedUndo): string[] {
  const { alreadyUndone, internal, untouchedJobs, counters } = report
  const expired = expiredKeys(report)
  const [counter] = counters
  const others = counters.size > 1 ? ` (as do ${counters.size - 1} more, which -o json lists)` : ''
  return [
    isRepeated && `this command has run before and selects up to revision ${until} again: add --until for later writes`,
    alreadyUndone > 0 && `another run has already taken back ${counted(alreadyUndone, 'transaction')}`,
    internal > 0 && `left out ${counted(internal, 'transaction')} that changed only locks or the state of queues`,
    untouchedJobs > 0 &&
      `left out ${counted(untouchedJobs, 'job')}: only the addition of a job that still waits can be taken back`,
    expired > 0 && `the earlier ttl has run out for ${counted(expired, 'key')}: such keys are deleted and not restored`,
    counter !== undefined &&
      `the counter ${shownKey(counter)} goes back${others}: if it issues ids, it will issue the same ones again`
  ].filter(note => note !== false)
}

function expiredKeys({ keys }: UndoReport): number {
  return [...keys.values()].filter(value => value === 'expired').length
}

function shownKey(key: string): string {
  return formatKey(keyBytes(key))
}

function shownValue(value: Uint8Array): string {
  const text = formatBytes(value)
  return text.length > valueCharactersShown ? `${text.slice(0, valueCharactersShown)}...` : text
}

function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}
