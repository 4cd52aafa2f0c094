// The results of single commands in that of their record, as clients read them.
import { type Fate, numberOfCode } from '../../../lib/base/errors/errors.ts'
import type { CommandResult, RecordResult } from '../../../lib/protocol/command-result.ts'

/** The result of command number `at` of a record that was not refused as a whole. */
export function commandResultAt(result: RecordResult, at: number): CommandResult {
  return result.each?.[at] ?? { status: 0, revision: result.revision + at, answer: null }
}

/** The fate of a command with a status other than 0. */
export function fateOfStatus(status: number): Fate {
  return status === numberOfCode('SESSION_EXPIRED') ? 'unknown' : 'not-applied'
}
