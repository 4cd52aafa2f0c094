// Bugs by which writes, stops or restores become slower as the log in the backup grows, or by which a short
// log is lost to it.
import type { Mutant } from './mutant.ts'

const lastUpload = 'lib/backup/upload/last-upload.ts'
const leader = 'lib/backup/upload/leader-uploads.ts'
const schedule = 'lib/backup/upload/upload-schedule.ts'
const writer = 'lib/backup/upload/generation-writer.ts'

/** Returns a function that describes a bug of one patch which this scenario finds. */
function foundBy(scenario: string, invariant: string) {
  return (name: string, file: string, find: string, replace: string): Mutant => ({
    name,
    invariant,
    also: [],
    patches: [{ file, find, replace }],
    by: { scenario }
  })
}

const waits = foundBy('backup/nothing-waits-for-a-listing', 'IL12')
const longLog = foundBy('restores/restore-reads-a-short-log', 'IL12')

export const listings: readonly Mutant[] = [
  waits(
    'writes-wait-for-the-regular-listing',
    schedule,
    'if (!schedule.needsCheck) return upload(',
    `if (!schedule.needsCheck && now >= schedule.inventoryAt)
        return [schedule, { kind: 'check', isComplete: true }]
      if (!schedule.needsCheck) return upload(`
  ),
  waits('writes-wait-for-a-listing-after-a-fault', schedule, 'isComplete: schedule.isDamaged', 'isComplete: true'),
  waits(
    'takes-new-uploads-for-lost-objects',
    leader,
    'end.index < expected.index',
    'end.index < writer.restorable!.index'
  ),
  waits(
    'lists-a-whole-directory-in-a-quick-survey',
    'lib/backup/upload/survey.ts',
    "scope.kind === 'quick' ? 'logsBeginningAfter' : 'logsAfter'",
    "'logsAfter'"
  ),
  waits('stop-waits-for-a-listing', lastUpload, 'sleep(env, shortWaits(pace).lastListingMs, signal)', ''),
  longLog(
    'restores-the-log-of-a-whole-day',
    writer,
    'this.#logObjects > limits.objects',
    'this.#logObjects > logObjectsMax'
  ),
  longLog('forgets-the-objects-of-earlier-leaders', leader, 'writer.countLog(survey)', ''),
  foundBy('backup/short-log-leaves-no-gap', 'ID7')('compacts-a-burst-before-its-upload', leader, 'isLogFilling || ', '')
]
