// What one client knows about the declaration of an index. Programs create a collection for each request and customer,
// so this belongs to the client and the definition, and not to a collection.
import { equalBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors.ts'
import { nowWithSleep } from '../../client/core/timer-wheel.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { packIndexCommand, redeclareAfterMs, stepWorkDefault } from '../../protocol/kv/indexes/commands.ts'
import type { ParsedIndex } from './parse-indexes.ts'

/** For this long after a failure, calls get the same error, and send no further declaration. */
export const retryAfterFailureMs = 250
/** This is four times the indexes that a cluster can have. A forgotten index is only declared once more. */
export const declarationsMax = 1_024

interface Failure {
  readonly error: StrettoError
  readonly namespace: Uint8Array
}

const declarationsByClient = new WeakMap<SessionClient, Map<string, IndexDeclaration>>()

export function declarationOf(session: SessionClient, { identity, definition }: ParsedIndex): IndexDeclaration {
  let declarations = declarationsByClient.get(session)
  if (declarations === undefined) declarationsByClient.set(session, (declarations = new Map()))
  let declaration = declarations.get(identity)
  if (declaration === undefined) {
    if (declarations.size === declarationsMax) declarations.delete(declarations.keys().next().value!)
    declarations.set(identity, (declaration = new IndexDeclaration(session, new Uint8Array(definition))))
  }
  return declaration
}

/** Sends one declaration at a time, and remembers its outcome until the next one is due. */
export class IndexDeclaration {
  /** The cluster that has confirmed the index. Each confirmation is a new object. */
  confirmation: { readonly clusterId: string | null } | null = null
  readonly #session: SessionClient
  readonly #definition: Uint8Array
  #running: Promise<void> | null = null
  #failure: Failure | null = null
  #dueAt = -Infinity

  constructor(session: SessionClient, definition: Uint8Array) {
    this.#session = session
    this.#definition = definition
  }

  /** The client of an embedded store can follow its node into a restored cluster, which may lack the index. */
  get isConfirmed(): boolean {
    return this.confirmation?.clusterId === this.#session.clusterId
  }

  /** Declares the index in the background if that is due. */
  refresh(namespace: Uint8Array): void {
    if (this.#now >= this.#dueAt && !this.#session.isClosing) void this.#declare(namespace)
  }

  /** Waits until the index is declared, or no longer wanted. Returns the error if it cannot be declared. */
  async confirm(namespace: Uint8Array, isWanted: () => boolean): Promise<StrettoError | null> {
    while (!this.isConfirmed && isWanted()) {
      const failure = this.#now < this.#dueAt ? this.#failure : null
      if (failure === null || !concerns(failure, namespace)) await this.#declare(namespace)
      else return failure.error
    }
    return null
  }

  #declare(namespace: Uint8Array): Promise<void> {
    const definition = this.#definition
    this.#running ??= this.#session
      .sendDeclaration({
        read: () => ({}),
        namespace: null,
        command: packIndexCommand({ op: 'declareIndex', definition, namespace, stepWork: stepWorkDefault }),
        contentBytes: definition.length + namespace.length
      })
      .then(
        () => this.#finish(null, namespace),
        (error: StrettoError) => this.#finish(error, namespace)
      )
    return this.#running
  }

  #finish(error: StrettoError | null, namespace: Uint8Array): void {
    this.#running = null
    this.#failure = error && { error: delayError(error) ?? error, namespace }
    this.#dueAt = this.#now + (error === null ? redeclareAfterMs : retryAfterFailureMs)
    if (error === null) this.confirmation = { clusterId: this.#session.clusterId }
    // An index that exists is never refused for good, so this one has been dropped.
    else if (!error.retryable) this.confirmation = null
  }

  get #now(): number {
    return nowWithSleep(this.#session.context.env)
  }
}

/** A call may have more time than a declaration, and a user may have permissions for only some of the namespaces. */
function concerns(failure: Failure, namespace: Uint8Array): boolean {
  const { code } = failure.error
  return code === 'PERMISSION_DENIED' ? equalBytes(failure.namespace, namespace) : code !== 'TIMED_OUT'
}

/** Returns an error that says what to do if the nodes are too old for indexes; null for any other cause. */
export function upgradeError(cause: unknown): StrettoError | null {
  if (!(cause instanceof StrettoError) || cause.code !== 'BAD_REQUEST') return null
  if (!/(command|request) that this version does not know|supports only up to/.test(cause.message)) return null
  const advice = 'upgrade stretto in one deploy, and add indexes in the next'
  return new StrettoError('BAD_REQUEST', `indexes need stretto 0.5.0 on every node: ${advice} (${cause.message})`, {
    cause
  })
}

/** Returns a retryable error if the machine version cannot rise now, although no member is known to be too old. */
function delayError(cause: StrettoError): StrettoError | null {
  if (!cause.message.startsWith('the call needs machine version') || upgradeError(cause) !== null) return null
  const advice = cause.message.includes('is unreachable')
    ? '; start that member, remove it, or run `stretto upgrade --force`'
    : ''
  return new StrettoError('UNAVAILABLE', cause.message + advice, {
    fate: 'not-applied',
    reason: 'machine-version',
    cause
  })
}
