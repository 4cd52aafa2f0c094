// Recognizes the errors with which an index refuses a write.
import { StrettoError } from '../base/errors/errors.ts'
import { withoutFate } from '../client/write/error-text.ts'

export interface IndexRefusal {
  /** `oversized` concerns the entries of one record, and `tooManyEntries` those of the whole command. */
  readonly kind: 'notUnique' | 'invalidDate' | 'oversized' | 'tooManyEntries'
  /** The words of the cluster, which name the record and the index. */
  readonly text: string
}

/** Returns null for any other error. */
export function indexRefusalOf(error: unknown): IndexRefusal | null {
  if (!(error instanceof StrettoError)) return null
  const text = withoutFate(error.message)
  if (error.reason === 'not-unique') return { kind: 'notUnique', text }
  if (error.reason === 'invalid-date') return { kind: 'invalidDate', text }
  if (error.reason === 'oversized-record') return { kind: 'oversized', text }
  return error.reason === 'too-many-entries' ? { kind: 'tooManyEntries', text } : null
}
