// The client, namespace and indexes of one collection. As the hook of that namespace, it declares the indexes.
import { StrettoError } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import type { Namespace, NamespaceHook } from '../../client/encoding.ts'
import { reservedRangeOf } from '../../client/reserved-keys.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { commandOp } from '../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { type DeclarationWaiter, declarationOf, upgradeError } from './declaration.ts'
import type { ParsedIndex } from './parse-indexes.ts'

/** A waiting write holds up the later writes of its client, so writes wait only this long for a missing member. */
const writePatienceMs = 10_000

/** Declares the indexes of a collection when it is used, and makes its writes wait for the unique ones. */
export class CollectionScope implements NamespaceHook {
  readonly session: SessionClient
  readonly namespace: Namespace
  readonly #indexes: readonly ParsedIndex[]

  constructor(session: SessionClient, namespace: Namespace, indexes: readonly ParsedIndex[]) {
    this.session = session
    this.namespace = namespace
    this.#indexes = indexes
  }

  noteUse(): void {
    for (const index of this.#indexes) declarationOf(this.session, index).refresh(this.namespace.prefix)
  }

  /** A build adds the record to any other index later, but it cannot take back a duplicate. */
  beforeWrite(write: Parameters<NamespaceHook['beforeWrite']>[0], deadline: number): Promise<unknown> | null {
    const missing = this.#indexes.filter(index => index.isUnique && !declarationOf(this.session, index).isConfirmed)
    if (missing.length === 0 || !storesRecord(write.command)) return null
    const waiter = { isWanted: () => !write.settled, deadline, patienceMs: writePatienceMs }
    return Promise.all(missing.map(index => this.declare(index, waiter)))
  }

  /** Resolves once the index is declared, or no longer wanted. */
  async declare(index: ParsedIndex, waiter: DeclarationWaiter): Promise<void> {
    const cause = await declarationOf(this.session, index).confirm(this.namespace.prefix, waiter)
    if (cause === null) return
    // The fate and the operation id of the declaration are not those of the call.
    const text = `the index ${quote(index.name)} cannot be declared: ${cause.message}`
    throw upgradeError(cause) ?? new StrettoError(cause.code, text, { fate: 'not-applied', cause })
  }
}

const storingOps: readonly unknown[] = [
  commandOp.put,
  commandOp.increment,
  commandOp.min,
  commandOp.max,
  commandOp.append
]

/** Whether a packed command may store a value. The keys of locks and queues are never records. */
function storesRecord(command: MsgpackValue): boolean {
  const [op, key, ...branches] = command as readonly MsgpackValue[]
  if (op === commandOp.txn) return branches.some(branch => Array.isArray(branch) && branch.some(storesRecord))
  return storingOps.includes(op) && reservedRangeOf(key as Uint8Array) === null
}
