// Stores the rests of each name (`attempt-policy.ts`).
import { packValue, unpackValue } from '../../values.ts'
import { keySpace } from '../rows/keys.ts'
import type { WritableRows } from '../rows/stored-rows.ts'
import type { Rest } from './attempt-policy.ts'

/** A leader of 0.9.0 needs these fields. Each release drops the other's rests, and keeps its notes and losses. */
const formerFields = { firstLosses: { count: 0, date: 0 }, repeatedLosses: { count: 0, date: 0 }, solo: null }

export function restsIn(stored: Uint8Array | null): readonly Rest[] {
  return (stored && (unpackValue(stored) as { rests?: Rest[] }).rests) ?? []
}

export function putRests(rows: WritableRows, group: string, rests: readonly Rest[]): void {
  rows.put(keySpace.attempt + group, rests.length === 0 ? null : packValue({ ...formerFields, rests }))
}
