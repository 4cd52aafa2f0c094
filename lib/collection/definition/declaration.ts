// What one client knows about the declaration of an index. Programs create a collection for each request and customer,
// so this belongs to the client and the definition, and not to a collection.
import { equalBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors.ts'
import { nowWithSleep } from '../../client/core/timer-wheel.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { packIndexCommand, redeclareAfterMs, stepWorkDefault } from '../../protocol/kv/indexes/commands.ts'
import type { ParsedIndex } from './parse-indexes.ts'

/** For this long after a failure, calls get the same error, and send no further declaration. */
export const retryAfterFailureMs = 1_000
/** This is four times the indexes that a cluster can have. A forgotten index is only declared once more. */
export const declarationsMax = 1_024

interface Failure {
  readonly error: StrettoError
  readonly namespace: Uint8Array
}

const declarationsByClient = new WeakMap<SessionClient, Map<string, Declaration>>()

export function declarationOf(session: SessionClient, { identity, definition }: ParsedIndex): Declaration {
  let declarations = declarationsByClient.get(session)
  if (declarations === undefined) declarationsByClient.set(session, (declarations = new Map()))
  let declaration = declarations.get(identity)
  if (declaration === undefined) {
    if (declarations.size === declarationsMax) declarations.delete(declarations.keys().next().value!)
    declarations.set(identity, (declaration = new Declaration(session, new Uint8Array(definition))))
  }
  return declaration
}

export class Declaration {
  /** The cluster that has confirmed the index. Each confirmation is a new object. */
  confirmation: { readonly clusterId: string | null } | null = null
  readonly #session: SessionClient
  readonly #definition: Uint8Array
  #running: Promise<Failure | null> | null = null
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
    let failure = this.#now < this.#dueAt ? this.#failure : null
    while (!this.isConfirmed && isWanted()) {
      if (failure !== null && isFinal(failure, namespace)) return failure.error
      failure = await this.#declare(namespace)
    }
    return null
  }

  #declare(namespace: Uint8Array): Promise<Failure | null> {
    const definition = this.#definition
    this.#running ??= this.#session
      .sendDeclaration({
        read: () => ({}),
        namespace: null,
        command: packIndexCommand({ op: 'declareIndex', definition, namespace, stepWork: stepWorkDefault }),
        contentBytes: definition.length + namespace.length
      })
      .then(
        () => this.#finish(null),
        (error: StrettoError) => this.#finish({ error, namespace })
      )
    return this.#running
  }

  #finish(failure: Failure | null): Failure | null {
    this.#running = null
    this.#failure = failure
    this.#dueAt = this.#now + (failure === null ? redeclareAfterMs : retryAfterFailureMs)
    if (failure === null) this.confirmation = { clusterId: this.#session.clusterId }
    // An index that exists is never refused for good, so this one has been dropped.
    else if (!failure.error.retryable) this.confirmation = null
    return failure
  }

  get #now(): number {
    return nowWithSleep(this.#session.context.env)
  }
}

/** A call may have more time than a declaration, and a user may have permissions for only some of the namespaces. */
function isFinal(failure: Failure, namespace: Uint8Array): boolean {
  const { code } = failure.error
  return code === 'PERMISSION_DENIED' ? equalBytes(failure.namespace, namespace) : code !== 'TIMED_OUT'
}

/** Returns an error that says what to do if the nodes are too old for indexes; null for any other cause. */
export function upgradeError(cause: unknown): StrettoError | null {
  if (!(cause instanceof StrettoError) || cause.code !== 'BAD_REQUEST') return null
  if (!/(command|request) that this version does not know|needs machine version/.test(cause.message)) return null
  const advice = 'upgrade stretto in one deploy, and add indexes in the next'
  return new StrettoError('BAD_REQUEST', `indexes need stretto 0.5.0 on every node: ${advice} (${cause.message})`, {
    cause
  })
}
