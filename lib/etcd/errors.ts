// Errors of etcd's API. Clients compare both their numbers and their messages.
import { type ErrorCode, StrettoError } from '../base/errors/errors.ts'
import { shorten } from '../base/errors/message-text.ts'

export const grpcCode = {
  ok: 0,
  unknown: 2,
  invalidArgument: 3,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16
} as const

const refusalOfStatus: Readonly<Partial<Record<keyof typeof grpcCode, ErrorCode>>> = {
  invalidArgument: 'BAD_REQUEST',
  unimplemented: 'BAD_REQUEST',
  resourceExhausted: 'OVERLOADED',
  unavailable: 'UNAVAILABLE'
}

/** An error with a gRPC status code, worded as etcd words it. */
export class EtcdError extends Error {
  override readonly name = 'EtcdError'
  readonly code: number
  /** The code under which the node counts it. etcd's status does not always tell the reason. */
  readonly refusal: ErrorCode | undefined

  constructor(code: keyof typeof grpcCode, message: string, refusal = refusalOfStatus[code]) {
    super(message)
    this.refusal = refusal
    this.code = grpcCode[code]
  }
}

/** An error whose text etcd's clients know. */
export function knownError(code: keyof typeof grpcCode, text: string, refusal?: ErrorCode): EtcdError {
  return new EtcdError(code, `etcdserver: ${text}`, refusal)
}

export function unimplemented(what: string): EtcdError {
  return new EtcdError('unimplemented', `this server does not implement ${shorten(what, 200)}`)
}

/** @param instead - What the user can do. */
export function unsupported(what: string, instead: string): EtcdError {
  return new EtcdError('unimplemented', `this server does not support ${what}: ${instead}`)
}

const ofCode: Readonly<Partial<Record<ErrorCode, EtcdError>>> = {
  COMPACTED: knownError('outOfRange', 'mvcc: required revision has been compacted'),
  FUTURE_REVISION: knownError('outOfRange', 'mvcc: required revision is a future revision'),
  LEASE_NOT_FOUND: knownError('notFound', 'requested lease not found'),
  TOO_LARGE: knownError('invalidArgument', 'request is too large'),
  // The call has waited for its whole timeout. etcd's clients retry reads after this error, but not after
  // `too many requests`.
  OVERLOADED: knownError('unavailable', 'request timed out'),
  NO_SPACE: knownError('resourceExhausted', 'mvcc: database space exceeded'),
  QUOTA_EXCEEDED: knownError('resourceExhausted', 'mvcc: database space exceeded'),
  PERMISSION_DENIED: knownError('permissionDenied', 'permission denied'),
  UNAUTHENTICATED: knownError('unauthenticated', 'invalid auth token'),
  STOPPED: knownError('unavailable', 'server stopped'),
  NOT_LEADER: knownError('unavailable', 'leader changed'),
  TIMED_OUT: knownError('unavailable', 'request timed out'),
  UNAVAILABLE: knownError('unavailable', 'request timed out'),
  SESSION_EXPIRED: knownError('unavailable', 'request timed out')
}

const noLeader = knownError('unavailable', 'no leader')

export function toEtcdError(error: unknown): EtcdError {
  if (error instanceof EtcdError) return error
  if (!(error instanceof StrettoError)) return new EtcdError('internal', 'the server could not answer')
  if (error.reason === 'no-leader' && error.fate === 'not-applied') return noLeader
  // The text says what to do, such as where a change of members is refused.
  if (error.code === 'CONDITION_FAILED') return knownError('failedPrecondition', error.message)
  // A small request can exceed the limits of an index, so etcd's words would mislead.
  if (error.reason === 'oversized-record' || error.reason === 'too-many-entries')
    return new EtcdError('invalidArgument', error.message)
  return ofCode[error.code] ?? new EtcdError('invalidArgument', error.message)
}
