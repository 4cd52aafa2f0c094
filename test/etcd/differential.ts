// Sends the same random requests to etcd and to a node, and compares the responses.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import fc from 'fast-check'
import { type EmbeddedStore, startStore } from '../../lib/embedded/embed.ts'
import { GrpcClient, GrpcError } from '../../lib/etcd/import/grpc-client.ts'
import * as messages from '../../lib/etcd/wire/messages.ts'
import type { ProtobufMessage } from '../../lib/etcd/wire/protobuf.ts'
import { anyRequest, leases, type Request } from './differential-requests.ts'

export const etcdFile: string | null = ['/usr/bin/etcd', '/usr/local/bin/etcd'].find(file => existsSync(file)) ?? null

/** After it, the shortest history found so far has to do. */
const shrinkMs = 30_000
/** Requests that each history has at most. */
const historyMax = 100

/**
 * Runs about `requests` of them, in histories that begin with an empty store. Rejects with the shortest that differs.
 */
export async function compareWithEtcd(seed: number, requests: number): Promise<void> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-differential-'))
  const etcd = await startEtcd(join(directory, 'etcd'))
  const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', dataDir: join(directory, 'n1'), etcdApi: true })
  const sides = [new Side(etcd.url), new Side(`http://${store.address}`)] as const
  try {
    await newestMachine(store)
    let left = requests
    let shrinkUntil = Number.POSITIVE_INFINITY
    const history = fc.array(anyRequest, { minLength: 1, maxLength: historyMax, size: 'max' })
    const property = fc.asyncProperty(history, async requests => {
      const isShrinking = shrinkUntil !== Number.POSITIVE_INFINITY
      if (isShrinking ? performance.now() > shrinkUntil : left <= 0) return
      left -= requests.length
      try {
        await compareHistory(sides, requests)
      } catch (error) {
        if (!isShrinking) shrinkUntil = performance.now() + shrinkMs
        throw error
      }
    })
    await fc.assert(property, { seed, numRuns: requests })
  } finally {
    for (const side of sides) side.close()
    await store.stop()
    await etcd.stop()
    rmSync(directory, { recursive: true, force: true })
  }
}

async function newestMachine({ address }: EmbeddedStore): Promise<void> {
  for (;;) {
    const response = await fetch(`http://${address}/status`)
    if (((await response.json()) as { readonly machineVersion: number }).machineVersion >= 3) return
    await sleep(10)
  }
}

async function startEtcd(dataDir: string): Promise<{ readonly url: string; readonly stop: () => Promise<void> }> {
  const [url, peerUrl] = [`http://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`]
  const flags = {
    'data-dir': dataDir,
    'listen-client-urls': url,
    'advertise-client-urls': url,
    'listen-peer-urls': peerUrl,
    'initial-advertise-peer-urls': peerUrl,
    'initial-cluster': `default=${peerUrl}`,
    'log-level': 'error'
  }
  const args = Object.entries(flags).flatMap(([name, value]) => [`--${name}`, value])
  const child: ChildProcess = spawn(etcdFile!, args, { stdio: 'ignore' })
  for (let tries = 0; !(await isHealthy(url)); tries++) {
    if (tries === 200 || child.exitCode !== null) throw new Error('etcd does not start')
    await sleep(100)
  }
  const stop = async (): Promise<void> => {
    if (child.exitCode !== null) return
    child.kill()
    await once(child, 'exit')
  }
  return { url, stop }
}

async function isHealthy(url: string): Promise<boolean> {
  try {
    return (await fetch(`${url}/health`)).ok
  } catch {
    return false
  }
}

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as { readonly port: number }
  server.close()
  await once(server, 'close')
  return port
}

async function compareHistory(sides: readonly [Side, Side], requests: readonly Request[]): Promise<void> {
  await Promise.all(sides.map(side => side.clear()))
  for (const [at, request] of requests.entries()) {
    const [wanted, found] = await Promise.all(sides.map(side => side.send(request)))
    if (isDeepStrictEqual(wanted, found)) continue
    const before = requests.slice(0, at).map(shown)
    throw new Error([...before, shown(request), `  etcd: ${shown(wanted)}`, `  node: ${shown(found)}`].join('\n'))
  }
}

const calls: Readonly<Record<Request['call'], readonly [string, ProtobufMessage<never>, ProtobufMessage<object>]>> = {
  range: ['KV/Range', messages.rangeRequest as never, messages.rangeResponse],
  put: ['KV/Put', messages.putRequest as never, messages.putResponse],
  deleteRange: ['KV/DeleteRange', messages.deleteRequest as never, messages.deleteResponse],
  txn: ['KV/Txn', messages.txnRequest as never, messages.txnResponse],
  compact: ['KV/Compact', messages.compactRequest as never, messages.headerOnly],
  grant: ['Lease/LeaseGrant', messages.grantRequest as never, messages.grantResponse],
  revoke: ['Lease/LeaseRevoke', messages.leaseRequest as never, messages.headerOnly],
  keepAlive: ['Lease/LeaseKeepAlive', messages.leaseRequest as never, messages.keepAliveResponse],
  timeToLive: ['Lease/LeaseTimeToLive', messages.timeToLiveRequest as never, messages.timeToLiveResponse],
  leases: ['Lease/LeaseLeases', messages.nothing as never, messages.leasesResponse]
}

/** One of the servers: translates between its revisions and lease ids and those of the requests. */
class Side {
  readonly #client: GrpcClient
  /** The revision before the history. */
  #base = 0
  /** By their number in the requests. */
  #leases: bigint[] = []

  constructor(url: string) {
    this.#client = new GrpcClient(url)
  }

  close(): void {
    this.#client.close()
  }

  async clear(): Promise<void> {
    const { leases: found } = (await this.#call('leases', {})) as messages.ValueOf<typeof messages.leasesResponse>
    for (const { id } of found) await this.#call('revoke', { id })
    const all = { key: Buffer.alloc(1), rangeEnd: Buffer.alloc(1) }
    const { header } = (await this.#call('deleteRange', all)) as messages.ValueOf<typeof messages.deleteResponse>
    this.#base = header!.revision!
    // Until the server has granted the others, no lease has their id.
    this.#leases = leases.map((id, at) => id ?? BigInt(at))
  }

  /** The response with the revisions and lease ids of requests, or the error. */
  async send({ call, value }: Request): Promise<unknown> {
    const isAssigned = call === 'grant' && leases[Number(value.id)] === null
    const request = this.#translated(value, name => name === 'id' && isAssigned)
    try {
      const response = await this.#call(call, request)
      if (isAssigned) this.#leases[Number(value.id)] = (response as { readonly id: bigint }).id
      return this.#common(response)
    } catch (error) {
      if (error instanceof GrpcError) return { code: error.code, message: error.message }
      throw error
    }
  }

  #call(name: Request['call'], value: object): Promise<object> {
    const [path, request, response] = calls[name]
    return this.#client.call(path, [request, response], value as never)
  }

  /** `isLeftOut`: fields that get their default. */
  #translated(value: unknown, isLeftOut: (name: string) => boolean): object {
    return mapFields(value, (name, field) => {
      if (isLeftOut(name)) return 0n
      if (typeof field === 'bigint') return this.#leases[Number(field)]
      return typeof field === 'number' && /revision$/i.test(name) && field > 0 ? field + this.#base : field
    })
  }

  #common(response: object): object {
    const common = mapFields(response, (name, field) => {
      if (name === 'clusterId' || name === 'memberId' || name === 'raftTerm') return undefined
      if (typeof field === 'bigint') return this.#leases.indexOf(field)
      // Whole seconds are left of some thousand.
      if (name === 'ttl') return Math.sign(field as number)
      return typeof field === 'number' && /revision$/i.test(name) && field > 0 ? field - this.#base : field
    })
    // etcd has them in the order of their ends.
    if ('leases' in common) (common.leases as { readonly id: number }[]).sort((a, b) => a.id - b.id)
    return common
  }
}

/** A copy of a message with other values for its numbers; texts and bytes stay. */
function mapFields(value: unknown, change: (name: string, field: unknown) => unknown, name = ''): object {
  if (value instanceof Uint8Array) return Buffer.from(value)
  if (Array.isArray(value)) return value.map(each => mapFields(each, change, name))
  if (typeof value !== 'object' || value === null) return change(name, value) as object
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, mapFields(field, change, name)]))
}

/** Without what holds its default. */
function shown(value: unknown): string {
  return JSON.stringify(value, function (this: Readonly<Record<string, unknown>>, name, shown: unknown) {
    const field = this[name]
    if (field instanceof Uint8Array) return field.length === 0 ? undefined : Buffer.from(field).toString('latin1')
    if (typeof field === 'bigint') return field === 0n ? undefined : Number(field)
    return shown === 0 || shown === false || shown === null ? undefined : shown
  })
}
