// Clients of etcd's API in the built-in workload: they call its services with encoded messages, and their reads and
// writes of registers belong to the same history as those of all others.
import { assert } from '../../base/assert.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { Client } from '../../client/kv-client.ts'
import type { Entry } from '../../client/results.ts'
import type { EtcdMethods } from '../../etcd/endpoint.ts'
import { grpcCode, toEtcdError } from '../../etcd/errors.ts'
import type { NodeFacts } from '../../etcd/node-view.ts'
import { kvService } from '../../etcd/services/kv-service.ts'
import { RangeAdmission } from '../../etcd/store/range-admission.ts'
import { grpcPrefixBytes } from '../../etcd/wire/grpc-frames.ts'
import * as messages from '../../etcd/wire/messages.ts'
import type { ProtobufMessage } from '../../etcd/wire/protobuf.ts'
import type { SimCluster } from '../cluster.ts'
import { CallerGroup } from './caller-group.ts'
import { type KvRegisters, type RegisterStore, registers } from './registers.ts'
import { type CallTracker, type SimulatedCaller, type WorkloadParts } from './workload.ts'

const restMsMax = 60
/** A comparison for an equal mod revision, in the enum values of etcd's protocol. */
const modRevisionIs = { result: 0, target: 2 } as const

/** The part of the built-in workload that uses etcd's API. */
export class EtcdCallers {
  readonly group: CallerGroup<EtcdStore>
  readonly #registers: KvRegisters

  constructor(parts: WorkloadParts, calls: CallTracker, history: KvRegisters, count: number) {
    this.#registers = history
    this.group = new CallerGroup(parts, calls, {
      first: 500,
      count,
      restMsMax,
      connect: caller => new EtcdStore(parts.cluster, caller),
      round: (caller, store) => this.#round(caller, store)
    })
  }

  async #round({ random, process }: SimulatedCaller, store: EtcdStore): Promise<void> {
    const key = registers[random.below(registers.length)]!
    const dice = random.below(10)
    if (dice < 4) await this.#registers.put(store, process, key)
    else if (dice < 7) await this.#registers.get(store, process, key)
    else if (dice < 9) await this.#registers.compareAndSet(store, process, key)
    else await this.#registers.delete(store, process, key)
  }
}

class EtcdStore implements RegisterStore {
  readonly #db: Client<Uint8Array>
  readonly #service: EtcdMethods

  constructor(cluster: SimCluster, { env, parts, endpoints, timeoutMs }: SimulatedCaller) {
    this.#db = new Client(parts, endpoints, { timeout: timeoutMs, valueEncoding: 'bytes' })
    // The other facts are not asked for.
    const status = (): NodeFacts => {
      const versions = cluster.running.map(({ replicated }) => replicated?.version ?? 1)
      return { clusterId: '', id: '', term: 0, revision: 0, machineVersion: Math.min(...versions) } as NodeFacts
    }
    const unused = (): Promise<never> => Promise.reject(new Error('the calls of the workload do not need this'))
    const node = {
      env,
      ranges: new RangeAdmission(env),
      db: () => this.#db,
      cluster: async () => this.#db.cluster,
      status
    }
    this.#service = kvService({ ...node, catchUp: unused, compactedEvents: unused, backup: unused })
  }

  async put(key: string, value: string, { ifRevision }: { ifRevision?: number } = {}): Promise<{ revision: number }> {
    const put = { key: Buffer.from(key), value: Buffer.from(value) }
    if (ifRevision === undefined) {
      const { header } = await this.#call('KV/Put', [messages.putRequest, messages.putResponse], put)
      return revisionOf(header)
    }
    const compare = [{ ...modRevisionIs, key: put.key, modRevision: ifRevision }]
    const { succeeded, header } = await this.#call('KV/Txn', [messages.txnRequest, messages.txnResponse], {
      compare,
      success: [{ put }]
    })
    if (!succeeded) throw new StrettoError('CONDITION_FAILED', 'the key has changed', { fate: 'not-applied' })
    return revisionOf(header)
  }

  async delete(key: string): Promise<{ revision: number }> {
    const request = { key: Buffer.from(key) }
    return revisionOf(
      (await this.#call('KV/DeleteRange', [messages.deleteRequest, messages.deleteResponse], request)).header
    )
  }

  async read(key: string): Promise<{ entry: Entry<string> | null; revision: number }> {
    const pair = [messages.rangeRequest, messages.rangeResponse] as const
    const { kvs, header } = await this.#call('KV/Range', pair, { key: Buffer.from(key) }, 'not-applied')
    const [found] = kvs as readonly messages.KeyValue[]
    if (found === undefined) return { entry: null, ...revisionOf(header) }
    const { createRevision, modRevision, version, lease } = found
    const value = Buffer.from(found.value).toString()
    return {
      entry: { key, value, createRevision, modRevision, version, leaseId: Number(lease) },
      ...revisionOf(header)
    }
  }

  /** This API has no names for its writes. */
  resolve(): Promise<'expired'> {
    return Promise.resolve('expired')
  }

  close(): Promise<void> {
    return this.#db.close()
  }

  /** @param fate - Of a call that is answered with UNAVAILABLE. All other errors say that nothing has been done. */
  async #call<Request extends object, Response extends object>(
    name: string,
    [request, response]: readonly [ProtobufMessage<Request>, ProtobufMessage<Response>],
    value: Partial<Request>,
    fate: 'unknown' | 'not-applied' = 'unknown'
  ): Promise<Response> {
    const endpoint = this.#service[name]!
    assert(!endpoint.isStream, 'a call with one response')
    try {
      const context = { timeout: this.#db.internals.session.timeoutMs, signal: new AbortController().signal }
      const answer = await endpoint.protobuf(request.encode(value), context)
      return response.decode(Buffer.concat(answer).subarray(grpcPrefixBytes))
    } catch (error) {
      const { code, message } = toEtcdError(error)
      // A fault of the code.
      if (code === grpcCode.internal) throw error
      if (code === grpcCode.unavailable) throw new StrettoError('TIMED_OUT', message, { fate })
      throw new StrettoError('BAD_REQUEST', message, { fate: 'not-applied' })
    }
  }
}

function revisionOf(header: Partial<messages.Header> | null): { revision: number } {
  return { revision: header!.revision! }
}
