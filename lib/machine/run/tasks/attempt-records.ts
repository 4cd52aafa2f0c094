// Stores the record that leaders keep about the attempts of each name (`attempt-policy.ts`).
import { packValue, unpackValue } from '../../values.ts'
import { keySpace } from '../rows/keys.ts'
import type { WritableRows } from '../rows/stored-rows.ts'
import { type AttemptRecord, isRecordClean, withoutRests } from './attempt-policy.ts'

export function endRest(rows: WritableRows, group: string, date: number): void {
  const stored = rows.get(keySpace.attempt + group)
  if (stored !== null) putAttemptRecord(rows, group, withoutRests(unpackValue(stored) as AttemptRecord, date), date)
}

export function putAttemptRecord(rows: WritableRows, group: string, record: AttemptRecord, date: number): void {
  rows.put(keySpace.attempt + group, isRecordClean(record, date) ? null : packValue(record))
}
