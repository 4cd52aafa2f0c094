// Lets `jsonClient` work before the switch, while nodes read only JSON. It serves only clusters of 0.14.0.
//
// The client sends a value. If the cluster refuses that unread, the client sends the JSON of the same value, and keeps
// to JSON for a moment. Until the cluster has read one value, each batch of values is a trial that later commands wait
// for. Otherwise the switch could fall between two batches, and the second would overtake the JSON of the first.
import { isBytes } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import { numberOfCode, type StrettoError } from '../../base/errors/errors.ts'
import type { Trial } from '../write/write-batch.ts'

/** The other form of a request. */
export interface JsonForm {
  readonly preservesValue: boolean
  /** Returns an error if JSON cannot carry the value. */
  readonly encode: () => Uint8Array | StrettoError
}

/** It travels beside the bytes, so that it also passes through a `ByteClient` of the application. */
type RequestBytes = Uint8Array & { jsonForm?: JsonForm }

/** Changes and returns `bytes`. */
export function withJsonForm(bytes: RequestBytes, form: JsonForm): Uint8Array {
  bytes.jsonForm = form
  return bytes
}

export function jsonFormOf(request: unknown): JsonForm | undefined {
  return (request as RequestBytes | undefined)?.jsonForm
}

/** For this long after the switch, results can still be JSON. */
const jsonMs = 2_000
/** The errors of `JSON.parse` in V8 and in JavaScriptCore. */
const unreadPattern = /^(?:Unexpected|JSON Parse error: Unrecognized) token '\ufffd'/

/** What one client knows about the forms that its cluster reads. */
export class JsonFallback {
  readonly #env: Pick<Env, 'now'>
  /** The cluster has read a value in a command, and never switches back. */
  #isSwitched = false
  #jsonUntil = Number.NEGATIVE_INFINITY

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  /** Returns the JSON to send in place of a value that would probably be refused; otherwise null. */
  shortcut(form: JsonForm | undefined): Uint8Array | null {
    if (this.#isSwitched || form?.preservesValue !== true || this.#env.now() >= this.#jsonUntil) return null
    const json = form.encode()
    return isBytes(json) ? json : null
  }

  /**
   * A machine that has read a value gives each failure an answer. So no error of the application is mistaken for the
   * refusal of the form, and no command is executed twice.
   */
  trialOf(form: JsonForm | undefined): Trial | undefined {
    if (this.#isSwitched || form === undefined) return undefined
    return {
      isUncertain: () => !this.#isSwitched,
      next: ({ status, answer, answerTooLarge }) => {
        if (status === 0 || answer !== null || answerTooLarge) this.#isSwitched = true
        else if (status === numberOfCode('BAD_REQUEST')) return this.#fallBack(form)
        return null
      }
    }
  }

  /** Returns the question to send after this error. Only a node of 0.14.0 stops at the first byte of a value. */
  nextQuestion(form: JsonForm, error: StrettoError): Uint8Array {
    const isUnread = error.code === 'BAD_REQUEST' && unreadPattern.test(error.message)
    const next = isUnread ? this.#fallBack(form) : error
    if (isBytes(next)) return next
    throw next
  }

  #fallBack(form: JsonForm): Uint8Array | StrettoError {
    this.#jsonUntil = this.#env.now() + jsonMs
    return form.encode()
  }
}
