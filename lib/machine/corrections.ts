// Corrections: an administrator sets and deletes rows without a rule of the application.
//
// The rule: a correction changes all its rows if each is as the administrator has seen it, and otherwise none.
// `judgeCorrection` decides that, for the leader and for a preview.
import { sha256 } from '../base/checksum/sha256.ts'
import { base64Of } from '../base/process/base64.ts'
import { encodeText } from '../client/values/encoding.ts'
import { nestingMax, packValue } from '../protocol/machine/values.ts'
import { type CorrectionName, callKind } from './calls.ts'
import type { TableChange } from './changes.ts'
import { type MachineChannel, sendCommand } from './client.ts'
import type { CommandCaller, RowKey } from './definition.ts'
import { tagged } from './tagged-json.ts'

/** The fingerprint of a value, or null for a row that does not exist. */
export type RowFingerprint = string | null

export interface RowCorrection {
  readonly table: string
  readonly key: RowKey
  /** It is packed, because a row may be nested more deeply than an input. Null deletes the row. */
  readonly value: Uint8Array | null
  /** Only fingerprints are compared, so that a call has room for a row of nearly 1 MiB. */
  readonly wanted: RowFingerprint
  readonly seen: RowFingerprint
}

export interface Correction {
  readonly rows: readonly RowCorrection[]
  readonly caller?: CommandCaller | undefined
  /** The position of the run that this takes back. */
  readonly undoes?: string | undefined
}

/** A conflict names the first row that is not as the administrator has seen it. */
export type CorrectionResult = 'applied' | 'unchanged' | { readonly conflict: number }

/** An administrator has seen JSON, which has no undefined fields, and whose fields a program may have sorted. */
export function rowFingerprintOf(value: unknown): RowFingerprint {
  if (value === undefined) return null
  const sorted = (_name: string, each: unknown): unknown =>
    typeof each !== 'object' || each === null || Array.isArray(each)
      ? each
      : Object.fromEntries(Object.entries(each).sort(([one], [other]) => (one < other ? -1 : 1)))
  return base64Of(sha256(encodeText(JSON.stringify(tagged(value), sorted)))).slice(0, 22)
}

export function rowCorrectionOf({ table, key, value, previous }: TableChange): RowCorrection {
  const packed = value === undefined ? null : packValue(value, nestingMax.row)
  return { table, key, value: packed, wanted: rowFingerprintOf(value), seen: rowFingerprintOf(previous) }
}

export function judgeCorrection(rows: readonly RowCorrection[], current: readonly RowFingerprint[]): CorrectionResult {
  // Some rows that merely have returned to their former values must not let the rest of an undo pass.
  if (rows.every(({ wanted }, at) => wanted === current[at])) return 'unchanged'
  const conflict = rows.findIndex(({ seen }, at) => seen !== current[at])
  return conflict < 0 ? 'applied' : { conflict }
}

/** The history shows `name` as the rule. */
export function correctRows(
  channel: MachineChannel,
  name: CorrectionName,
  { rows, caller, undoes }: Correction
): Promise<CorrectionResult> {
  const input = { rows, ...(caller && { caller }), ...(undoes && { undoes }) }
  return sendCommand(channel, { kind: callKind.administration, name, input }) as Promise<CorrectionResult>
}
