// Prints the result of `stretto undo --writes`, or its preview. Only the list of changes is ever shortened.
import { tupleKeyText } from '../../../lib/console/keys/tuple-key-text.ts'
import { textOfBytes } from '../../../lib/node/json-entry.ts'
import { keyBytes } from '../../../lib/protocol/kv/key-text.ts'
import { isOverdue, partsOfJobKey } from '../../../lib/queue/bulk/job-changes.ts'
import { namesKey } from '../../../lib/undo/writes/numbers.ts'
import type { UndoReport } from '../../../lib/undo/writes/undo-report.ts'
import { isDifference, type KeptTransaction, type UntouchedJob } from '../../../lib/undo/writes/undo-rule.ts'
import {
  counted,
  formatBytes,
  formatText,
  type Output,
  printLine,
  printValue,
  quotedForShell
} from '../output/print.ts'
import { type PrintedUndo, printUndoJson } from './undo-json.ts'

const linesShown = 20
const valueCharactersShown = 60

const keptExplanations: Readonly<Record<KeptTransaction['reason'], string>> = {
  conflict: 'a later write that stays has changed the same key',
  notSubtractable: 'a key of --subtract is not an integer that still contains the change (name it with --leave)',
  counterInUse:
    'a write that stays may use an id from a counter (if none does, select its key alone or add --all-counters)',
  counterSetBack:
    'records would return without their counter (also select the undo of the counter, or add --all-counters)',
  unknownTtl: 'the history does not have the ttl of a key (add --from URL, or --ttl)',
  index: 'an index refuses an earlier value (remove the cause and run the command again)',
  quota: 'a quota has no room for an earlier value (raise it and run the command again)',
  tooLarge: 'the undo does not fit into one transaction (add --paged)'
}

const jobExplanations: Readonly<Record<UntouchedJob['reason'], string>> = {
  ran: 'it has run',
  removed: 'a later write has removed it',
  changed: 'its id was added or changed again',
  schedule: 'the application may rely on this schedule, so declare it again or remove it yourself',
  incomplete: 'it was changed during its run, or deleted in pages',
  displaced: 'the job that was running is gone and may not have been completed, so add it again',
  forgotten: 'it was completed, but its id is no longer remembered, so a late duplicate would run again'
}

export async function printUndo(undo: PrintedUndo, output: Output): Promise<void> {
  if (output === 'json') await printUndoJson(undo)
  else if (output === 'value') printValue(undo.report.undone)
  else printText(undo)
  const differences = output === 'value' ? differenceLines(undo.report) : []
  for (const note of [...differences, ...notesOf(undo)]) process.stderr.write(`${note}\n`)
}

/** Says why the keys are not as if the transactions had never been made; empty if they are. */
export function differenceSummary({ kept, untouchedJobs }: UndoReport): string {
  const parts = Object.entries(keptExplanations).flatMap(([reason, explanation]) => {
    const { length } = kept.filter(each => each.reason === reason)
    return length === 0 ? [] : `${counted(length, 'transaction')} cannot be taken back, because ${explanation}`
  })
  const number = kept.find(({ isNumber }) => isNumber === true)
  if (number !== undefined) {
    const shown = shownKey(number.key)
    const key = /^[\w/.:-]+$/.test(shown) ? shown : quotedForShell(shown)
    parts.push(`add --subtract ${key} if that number is a total, or --leave ${key} if it issues ids`)
  }
  const { length } = untouchedJobs.filter(isDifference)
  if (length > 0) parts.push(`the change of ${counted(length, 'job')} cannot be taken back`)
  return parts.join('; ')
}

function printText({ report, after, until, isPreview, now }: PrintedUndo): void {
  const { keys, undone, removedJobs, returnedJobs, leftKeys } = report
  printFirst([...keys], 'key', ([key, value]) =>
    typeof value === 'string' ? `delete  ${shownKey(key)}` : `put     ${shownKey(key)}  ${shownValue(value)}`
  )
  printFirst([...leftKeys], 'key', key => `leave   ${shownKey(key)}`)
  printFirst(removedJobs, 'job', key => `remove  ${shownJob(key)}`)
  for (const { key, job } of returnedJobs) if (isOverdue(job, now)) printLine(`return  ${shownJob(key)}: overdue`)
  const delayed = returnedJobs.filter(({ job }) => !isOverdue(job, now))
  printFirst(delayed, 'job', ({ key }) => `return  ${shownJob(key)}`)
  for (const line of differenceLines(report)) printLine(line)
  const jobCount = removedJobs.length + returnedJobs.length
  const jobs = jobCount === 0 ? '' : ` and ${counted(jobCount, 'waiting job')}`
  const what = `${counted(undone, 'transaction')} with ${counted(keys.size, 'key')}${jobs}`
  printLine(`revisions ${after + 1} to ${until}: ${what} ${isPreview ? 'would be taken back' : 'taken back'}`)
}

function printFirst<Item>(items: readonly Item[], noun: string, lineOf: (item: Item) => string): void {
  for (const item of items.slice(0, linesShown)) printLine(lineOf(item))
  const rest = items.length - linesShown
  if (rest > 0) printLine(`and ${counted(rest, `more ${noun}`)}: -o json lists all`)
}

function differenceLines({ untouchedJobs, kept }: UndoReport): string[] {
  const jobs = untouchedJobs.map(({ key, reason }) => `skip    ${shownJob(key)}: ${jobExplanations[reason]}`)
  return [...jobs, ...kept.map(keptLine)]
}

function keptLine({ revision, reason, key, changedAt, refusal, isPartial }: KeptTransaction): string {
  const shown = shownKey(key)
  const reasons = {
    conflict: `${shown} was changed again at revision ${changedAt}`,
    notSubtractable:
      changedAt === undefined
        ? `a value of ${shown} is not a safe integer`
        : `${shown} was deleted or replaced at revision ${changedAt}`,
    counterInUse: `${shown} may have issued an id that revision ${changedAt} uses`,
    counterSetBack: `the counter ${shown} was set back at revision ${changedAt}`,
    unknownTtl: `the earlier ttl of ${shown} is unknown`,
    index: refusal,
    quota: refusal,
    tooLarge: `the undo of ${shown} and its other keys does not fit into one transaction`
  }
  return `keep    ${isPartial ? 'the rest of ' : ''}revision ${revision}: ${reasons[reason]}`
}

function notesOf({ report, until, isRepeated, namedKeys, now }: PrintedUndo): string[] {
  const { alreadyUndone, internal, counters, expiredKeys } = report
  const [counter] = counters
  const others = counters.size > 1 ? ` (as do ${counters.size - 1} more, which -o json lists)` : ''
  const overdue = report.returnedJobs.filter(({ job }) => isOverdue(job, now)).length
  const writes = [...report.decisions.keys()].flatMap(transaction => transaction.writes)
  const unused = namedKeys.filter(named => !writes.some(({ timeline }) => namesKey(named, timeline.key)))
  return [
    ...unused.map(
      ({ treatment, key }) =>
        `--${treatment} ${shownKey(key)} matches no key of these transactions: a prefix must end with / or *`
    ),
    isRepeated && `this command has run before and selects up to revision ${until} again: add --until for later writes`,
    alreadyUndone > 0 && `another run has already taken back ${counted(alreadyUndone, 'transaction')}`,
    internal > 0 && `left out ${counted(internal, 'transaction')} that changed only locks or the state of queues`,
    overdue > 0 && `workers start ${counted(overdue, 'overdue job')} immediately, unless the queue is paused`,
    expiredKeys > 0 &&
      `the earlier ttl has run out for ${counted(expiredKeys, 'key')}: such keys are deleted and not restored`,
    counter !== undefined &&
      `the counter ${shownKey(counter)} goes back${others}: if it issues ids, it will issue the same ones again`
  ].filter(note => note !== false)
}

/** A key is never shortened, so that it can be passed to the command again. */
function shownKey(key: string): string {
  const bytes = keyBytes(key)
  const text = textOfBytes(bytes)
  return text === null ? `${Buffer.from(bytes).toString('base64')} (base64)` : formatText(tupleKeyText(text) ?? text)
}

function shownJob(key: string): string {
  const { namespace, name, id } = partsOfJobKey(key)
  return `job ${shownKey(id)} of queue ${shownKey(name)}${namespace === '' ? '' : ` in ${shownKey(namespace)}`}`
}

function shownValue(value: Uint8Array): string {
  const text = formatBytes(value)
  return text.length > valueCharactersShown ? `${text.slice(0, valueCharactersShown)}...` : text
}
