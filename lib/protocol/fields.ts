// Reads the fields of a positional array in order and refuses the first invalid one.
import { integerMax, isBytes } from '../base/bytes.ts'
import { StrettoError } from '../base/errors/errors.ts'
import type { LogId, MemberKey } from '../raft/types.ts'
import { type MsgpackValue, unpack } from './msgpack.ts'

/** Longest member key: an id of 63 characters, a dot, and 16 digits. */
const memberKeyPattern = /^[a-z0-9][a-z0-9-]{0,62}\.[0-9a-f]{16}$/

const termMax = 0xffff_ffff

/**
 * Every method returns the next field.
 * @throws StrettoError BAD_REQUEST if the field is missing or invalid
 */
export class FieldReader {
  readonly #values: readonly MsgpackValue[]
  #at = 0

  constructor(value: MsgpackValue | undefined) {
    if (!Array.isArray(value)) throw malformedField('expected a list')
    this.#values = value as readonly MsgpackValue[]
  }

  static of(bytes: Uint8Array): FieldReader {
    return new FieldReader(unpack(bytes))
  }

  get left(): number {
    return this.#values.length - this.#at
  }

  next(): MsgpackValue | undefined {
    return this.#values[this.#at++]
  }

  integer(max = integerMax): number {
    const value = this.#values[this.#at++]
    if (typeof value !== 'number' || !Number.isSafeInteger(value) || value < 0 || value > max) {
      throw malformedField('expected an integer in range')
    }
    // Adding 0 turns -0 into 0.
    return value + 0
  }

  /** Null, or the result of `read`. */
  nullOr<T>(read: () => T): T | null {
    if (this.#values[this.#at] !== null) return read()
    this.#at++
    return null
  }

  boolean(): boolean {
    const value = this.next()
    if (typeof value !== 'boolean') throw malformedField('expected a boolean')
    return value
  }

  text(pattern: RegExp): string {
    const value = this.#values[this.#at++]
    if (typeof value !== 'string' || !pattern.test(value)) throw malformedField('expected a string of a valid form')
    return value
  }

  /** A view into the decoded bytes. */
  bytes(lengthMin: number, lengthMax: number): Uint8Array {
    const value = this.next()
    if (!isBytes(value) || value.length < lengthMin || value.length > lengthMax) {
      throw malformedField('expected bytes of a valid length')
    }
    return value
  }

  memberKey(): MemberKey {
    return this.text(memberKeyPattern)
  }

  term(): number {
    return this.integer(termMax)
  }

  /** Two fields: term and index. */
  logId(): LogId {
    const term = this.term()
    return { term, index: this.integer() }
  }

  list(countMax: number): readonly MsgpackValue[] {
    const value = this.next()
    if (!Array.isArray(value) || value.length > countMax) throw malformedField('expected a list of limited length')
    return value as readonly MsgpackValue[]
  }

  end(): void {
    if (this.left !== 0) throw malformedField('a list has too many fields')
  }
}

export function malformedField(text: string): StrettoError {
  return new StrettoError('BAD_REQUEST', text)
}
