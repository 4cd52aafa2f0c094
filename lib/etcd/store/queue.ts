// The queue behind locks and elections, with the keys that etcd's clients also make by plain transactions: NAME/LEASE.
import { StrettoError } from '../../base/errors/errors.ts'
import { byCreation, WaitQueue } from '../../client/lock/wait-queue.ts'
import type { Entry } from '../../client/results.ts'
import { endOfPrefix } from '../../client/values/encoding.ts'
import type { CallContext } from '../endpoint.ts'
import { EtcdError } from '../errors.ts'
import { etcdLeaseId, keyValueOf, type NodeView } from '../node-view.ts'
import type { KeyValue } from '../wire/messages.ts'
import { settled } from './settled.ts'
import { runTxn } from './txn.ts'

/** The key of a client in the queue, and the revision that created it. */
export interface QueueKey {
  readonly key: Uint8Array
  readonly revision: number
}

/** The ttl of the lease for a client that names none. The key ends with it, unless the client deletes it first. */
const leaseMs = 60_000
/** How long a client that no longer waits tries to leave. */
const leaveMs = 10_000
const descending = 2
const noCompare = { target: 1 } as const

/** The waiting clients of one etcd lock or election. */
export class LockQueue {
  readonly #node: NodeView
  /** Begins all keys of the queue. */
  readonly #prefix: string

  /** @throws EtcdError */
  constructor(node: NodeView, name: Uint8Array) {
    this.#node = node
    const text = Buffer.from(name).toString()
    if (!Buffer.from(text).equals(name)) throw new EtcdError('invalidArgument', 'the name must be UTF-8')
    this.#prefix = `${text}/`
  }

  /** Joins at the end, or takes the place that the lease has, and waits until it is the first one. */
  async acquire(
    lease: bigint,
    value: Uint8Array,
    context: CallContext
  ): Promise<QueueKey & { readonly lease: bigint }> {
    const { timeout, signal } = context
    const id = lease === 0n ? await this.#grant(timeout) : lease
    const name = this.#prefix + id.toString(16)
    const key = Buffer.from(name)
    const prefix = Buffer.from(this.#prefix)
    const last = { key: prefix, rangeEnd: endOfPrefix(prefix)!, sortOrder: descending, limit: 1, keysOnly: true }
    const { succeeded, responses, header } = await runTxn(
      this.#node,
      {
        compare: [{ ...noCompare, key }],
        success: [{ put: { key, value, lease: id } }, { range: last }],
        failure: [{ range: { key } }, { range: last }]
      },
      timeout
    )
    const held = succeeded ? null : (responses[0]?.range?.kvs?.[0] as KeyValue)
    const own = { key, revision: held?.createRevision ?? header!.revision! }
    try {
      if (held !== null && Buffer.compare(held.value, value) !== 0) await this.update(own, id, value, timeout)
      const highest = Buffer.from(responses[1]!.range!.kvs![0]!.key!).toString()
      const position = { key: name, token: own.revision, highest, other: undefined }
      await new WaitQueue(this.#node.db(), this.#prefix).untilFirst(position, signal)
      return { ...own, lease: id }
    } catch (error) {
      // If it fails, the key ends with its lease.
      await this.leave(own, leaveMs).catch(() => null)
      const isLost = error instanceof StrettoError && error.code === 'LOCK_LOST'
      throw isLost ? new EtcdError('unknown', 'mutex: session is expired') : error
    }
  }

  /** Returns the revision of the change; null if the key is no longer that of the queue. */
  async update({ key, revision }: QueueKey, lease: bigint, value: Uint8Array, timeout: number): Promise<number | null> {
    const compare = [{ ...noCompare, key, createRevision: revision }]
    const txn = { compare, success: [{ put: { key, value, lease } }] }
    const { succeeded, header } = await runTxn(this.#node, txn, timeout)
    return succeeded ? header!.revision! : null
  }

  /** Deletes the key, unless it belongs to a later position. Returns the revision of the store after that. */
  async leave({ key, revision }: QueueKey, timeout: number): Promise<number> {
    const compare = [{ ...noCompare, key, createRevision: revision }]
    const { header } = await runTxn(this.#node, { compare, success: [{ deleteRange: { key } }] }, timeout)
    return header!.revision!
  }

  /** Reads the first entry; null if the queue is empty. */
  async first(timeout: number): Promise<KeyValue | null> {
    const entries: Entry<Uint8Array>[] = []
    for await (const entry of this.#node.db().range({ prefix: this.#prefix, timeout })) entries.push(entry)
    const first = byCreation(entries)[0]
    return first === undefined ? null : keyValueOf(first)
  }

  /** The first entry now, and each time that another one is first or it gets another value. */
  async *observe(signal: AbortSignal): AsyncGenerator<KeyValue, void> {
    const entries = new Map<string, Entry<Uint8Array>>()
    let last = 0
    let isKnown = false
    for await (const { changes, reset, synced } of this.#node.db().watch({
      prefix: this.#prefix,
      initial: true,
      signal
    })) {
      if (reset === true) entries.clear()
      if (reset === true) isKnown = false
      for (const change of changes) {
        if (change.type === 'put') entries.set(change.entry.key, change.entry)
        else entries.delete(change.entry.key)
      }
      if (synced === true) isKnown = true
      const first = isKnown ? byCreation([...entries.values()])[0] : undefined
      if (first === undefined || first.modRevision === last) continue
      last = first.modRevision
      yield keyValueOf(first)
    }
  }

  async #grant(timeout: number): Promise<bigint> {
    const { id } = await settled(this.#node, timeout, ({ leases }, limit) => {
      return leases.grantUnrenewed({ ttl: leaseMs, timeout: limit })
    })
    return etcdLeaseId(id)
  }
}
