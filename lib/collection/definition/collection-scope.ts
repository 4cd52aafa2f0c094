// The client, namespace and indexes of one collection. As the hook of that namespace, it declares the indexes.
import { StrettoError } from '../../base/errors.ts'
import { quote } from '../../base/message-text.ts'
import type { Namespace, NamespaceHook } from '../../client/encoding.ts'
import { reservedRangeOf } from '../../client/reserved-keys.ts'
import type { SessionClient } from '../../client/session-client.ts'
import { commandOp } from '../../protocol/kv/commands.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import { declarationOf, upgradeError } from './declaration.ts'
import type { ParsedIndex } from './parse-indexes.ts'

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
  beforeWrite(write: Parameters<NamespaceHook['beforeWrite']>[0]): Promise<unknown> | null {
    const missing = this.#indexes.filter(index => index.isUnique && !declarationOf(this.session, index).isConfirmed)
    if (missing.length === 0 || !storesRecord(write.command)) return null
    return Promise.all(missing.map(index => this.declare(index, () => !write.settled)))
  }

  /** Resolves once the index is declared, or no longer wanted. */
  async declare(index: ParsedIndex, isWanted: () => boolean): Promise<void> {
    const cause = await declarationOf(this.session, index).confirm(this.namespace.prefix, isWanted)
    if (cause === null) return
    // The fate and the operation id of the declaration are not those of the call.
    const text = `the index ${quote(index.name)} cannot be declared: ${cause.message}`
    throw (
      upgradeError(cause) ?? new StrettoError(cause.code, text, { fate: 'not-applied', reason: cause.reason, cause })
    )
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
