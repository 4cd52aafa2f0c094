// What one client knows about the declaration of an index. Programs create a collection for each request and customer,
// so this belongs to the client and the definition, and not to a collection.

import { equalBytes } from '../../base/bytes.ts'
import type { StrettoError } from '../../base/errors/errors.ts'
import { nowWithSleep } from '../../client/core/timer-wheel.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { readIndexStatuses } from '../../client/store-requests.ts'
import { toBinaryString } from '../../client/values/encoding.ts'
import { decodeNumberValue } from '../../client/write/result-decoders.ts'
import { packIndexCommand, redeclareAfterMs, stepWorkDefault } from '../../protocol/kv/indexes/commands.ts'
import type { IndexStatus } from '../../protocol/kv/indexes/inspection.ts'
import type { ParsedIndex } from './parse-indexes.ts'
import { delayError } from './version-errors.ts'

/** For this long after a failure, calls get the same error, and send no further declaration. */
export const retryAfterFailureMs = 250
/** This is four times the indexes that a cluster can have. A forgotten index is only declared once more. */
export const declarationsMax = 1_024

/** A refused write waits at most this long for the advice in its error. */
const adviceTimeoutMs = 1_000

/** The answer to a declaration, and what the client has learned about that index since. */
export interface Confirmation {
  readonly clusterId: string | null
  readonly id: number
  /** The cluster refuses the duplicates of all records, including those that are older than the index. */
  isEnforced: boolean
}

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

/** Resolves with false if it is certain that no collection of the client has the index with this id. */
export async function mayDeclareIndex(session: SessionClient, id: number): Promise<boolean> {
  const declarations = declarationsByClient.get(session)
  if (declarations === undefined) return false
  for (const { confirmation } of declarations.values()) if (confirmation?.id === id) return true
  // A rebuild changes the id, and a collection that has not been used has none yet.
  const listed = await readIndexStatuses(session, { timeout: adviceTimeoutMs }).catch(() => [])
  const index = listed.find(each => each.id === id)
  return index === undefined || declarations.has(toBinaryString(index.definition))
}

/** Sends one declaration at a time, and remembers its outcome until the next one is due. */
export class IndexDeclaration {
  /** It stays the same object for as long as the same cluster confirms the same id. */
  confirmation: Confirmation | null = null
  /** All builds whose progress the last inspection has shown. They take turns, so each delays the others. */
  runningBuilds: readonly IndexStatus[] = []
  readonly #session: SessionClient
  readonly #definition: Uint8Array
  #running: Promise<void> | null = null
  #inspection: Promise<IndexStatus | null> | null = null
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

  get isEnforced(): boolean {
    return this.isConfirmed && this.confirmation!.isEnforced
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

  /**
   * Asks for the state of the confirmed index, and notes whether it is enforced. Concurrent callers share one request.
   * Resolves with null if the index is not listed.
   * @param list - Lets several indexes share a request. It must not have been sent before this one was confirmed.
   */
  inspect(namespace: Uint8Array, list = () => readIndexStatuses(this.#session)): Promise<IndexStatus | null> {
    this.#inspection ??= this.#inspect(namespace, list()).finally(() => (this.#inspection = null))
    return this.#inspection
  }

  async #inspect(namespace: Uint8Array, listing: Promise<IndexStatus[]>): Promise<IndexStatus | null> {
    const { confirmation } = this
    const listed = await listing
    const versions = listed.filter(each => equalBytes(each.definition, this.#definition))
    const newest = versions.at(-1)
    if (newest !== undefined && newest.state !== 'dropping') {
      // An invalid index still refuses the duplicates that it knows, and waiting would not improve it.
      if (confirmation) confirmation.isEnforced = newest.state !== 'building' || versions.some(({ isGuard }) => isGuard)
      this.runningBuilds = listed.filter(({ state, hasFigures }) => state === 'building' && hasFigures)
      return newest
    }
    // A dropped index gets a new id. If the id stays, the node hides the index from this user, who could never
    // write if it waited for the build.
    await this.#declare(namespace)
    if (this.#failure !== null) this.confirmation = null
    else if (confirmation) confirmation.isEnforced = true
    return null
  }

  #declare(namespace: Uint8Array): Promise<void> {
    const definition = this.#definition
    this.#running ??= this.#session
      .sendDeclaration({
        read: decodeNumberValue,
        namespace: null,
        command: packIndexCommand({ op: 'declareIndex', definition, namespace, stepWork: stepWorkDefault }),
        contentBytes: definition.length + namespace.length
      })
      .then(
        ({ value: id }: { readonly value: number }) => {
          if (!this.isConfirmed || this.confirmation!.id !== id)
            this.confirmation = { clusterId: this.#session.clusterId, id, isEnforced: false }
          this.#finish(null, namespace)
        },
        (error: StrettoError) => this.#finish(error, namespace)
      )
    return this.#running
  }

  #finish(error: StrettoError | null, namespace: Uint8Array): void {
    this.#running = null
    this.#failure = error && { error: delayError(error) ?? error, namespace }
    this.#dueAt = this.#now + (error === null ? redeclareAfterMs : retryAfterFailureMs)
    // An index that exists is never refused for good, so this one has been dropped.
    if (error?.retryable === false) this.confirmation = null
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
