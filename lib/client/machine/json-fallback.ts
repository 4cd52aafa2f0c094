// Lets `jsonClient` work before the switch, while nodes read only JSON. It serves only clusters of 0.14.0.
//
// The client sends a value. If the cluster refuses that unread, the client sends the JSON of the same value, and keeps
// to JSON for a moment. Until the cluster has read one value, each batch of values is a trial that later commands wait
// for. Otherwise the switch could fall between two batches, and the second would overtake the JSON of the first.
import { isBytes } from '../../base/bytes.ts'
import type { Env } from '../../base/env.ts'
import { numberOfCode, type StrettoError } from '../../base/errors/errors.ts'
import type { Trial } from '../write/write-batch.ts'

/** Returns the other form of a request, or an error if JSON cannot carry its value. */
export type JsonForm = () => Uint8Array | StrettoError

/** It travels beside the bytes, so that it also passes through a `ByteClient` of the application. */
type RequestBytes = Uint8Array & { jsonForm?: JsonForm }

/** Changes and returns `bytes`. */
export function withJsonForm(bytes: RequestBytes, form: JsonForm | undefined): Uint8Array {
  if (form !== undefined) bytes.jsonForm = form
  return bytes
}

export function jsonFormOf(request: unknown): JsonForm | undefined {
  return (request as RequestBytes | undefined)?.jsonForm
}

/** Returns the JSON of a request of `jsonClient`, if it has any; otherwise the request itself. */
export function preferJson<Request>(request: Request): Request | Uint8Array {
  const json = jsonFormOf(request)?.()
  return isBytes(json) ? json : request
}

/** For this long after the switch, messages can still be JSON. It exceeds a commit, so that trials do not pile up. */
const jsonMs = 500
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

  /** Returns the request to send: its JSON, if its value would probably be refused. */
  shortcut<Request>(request: Request): Request | Uint8Array {
    return this.#isSwitched || this.#env.now() >= this.#jsonUntil ? request : preferJson(request)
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
    return form()
  }
}
