// CPU time of a call through etcd's API on a connection of HTTP/2, without the store behind it:
// `node --import tsx bench/micro/etcd-calls.ts [calls at a time]`.
import { EventEmitter } from 'node:events'
import type { Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { RequestMemory } from '../../lib/base/request-memory.ts'
import type { Client } from '../../lib/client/client.ts'
import { EtcdApi } from '../../lib/etcd/etcd-api.ts'
import { encodeFrame, encodeWindowUpdate, frameFlag, frameType } from '../../lib/etcd/http2/frames.ts'
import type { NodeView } from '../../lib/etcd/node-view.ts'
import { frameOf } from '../../lib/etcd/wire/grpc-frames.ts'
import { putRequest, rangeRequest } from '../../lib/etcd/wire/messages.ts'

const inFlight = Number(process.argv[2] ?? 16)
const calls = 200_000
const key = Buffer.from('k000000000000042')
const value = Buffer.alloc(256, 7)

const entry = { key: 'k000000000000042', value, createRevision: 5, modRevision: 900_000, version: 12, leaseId: 0 }
const facts = { isStarting: false, clusterId: '0123456789abcdef', id: 'n1', leader: 'n1', term: 3, revision: 900_001 }
const db = {
  put: () => Promise.resolve({ revision: 900_001 }),
  read: () => Promise.resolve({ entry, revision: 900_001 })
}
const env = realEnv()
const node = { env, db: () => db as unknown as Client<Uint8Array>, status: () => facts } as unknown as NodeView
const api = new EtcdApi({ node, enter: () => null, logIn: () => Promise.resolve(null) }, new RequestMemory(env))

/** The end of a connection that the server gets. Answers are counted by their last frames. */
class Connection extends EventEmitter {
  writable = true
  writableLength = 0
  writableEnded = false
  writes = 0
  bytes = 0
  ended: () => void = () => {}
  /** Called once the server listens. */
  ready: () => void = () => {}

  write(bytes: Buffer): boolean {
    this.writes++
    this.bytes += bytes.length
    for (let at = 0; at < bytes.length; at += 9 + bytes.readUIntBE(at, 3)) {
      if (bytes[at + 3] === frameType.headers && (bytes[at + 4]! & frameFlag.endStream) !== 0) this.ended()
    }
    return true
  }

  resume(): void {
    this.ready()
  }
  pause(): void {}
  isPaused(): boolean {
    return false
  }
}

/**
 * Encodes headers as the client of Go does: whatever is not in the table is added to it, the timeout
 * of each call included.
 */
class Headers {
  readonly #table: string[] = []
  #bytes = 0

  encode(fields: readonly (readonly [name: string, value: string])[]): Buffer {
    return Buffer.concat([Buffer.of(0x83, 0x86), ...fields.map(([name, text]) => this.#field(name, text))])
  }

  #field(name: string, text: string): Buffer {
    const line = `${name} ${text}`
    const at = this.#table.lastIndexOf(line)
    if (at !== -1) return integer(0x80, 7, 61 + this.#table.length - at)
    this.#table.push(line)
    this.#bytes += line.length + 31
    while (this.#bytes > 4_096) this.#bytes -= this.#table.shift()!.length + 31
    return Buffer.concat([Buffer.of(0x40), textOf(name), textOf(text)])
  }
}

function integer(first: number, bits: number, value: number): Buffer {
  const max = 2 ** bits - 1
  return value < max ? Buffer.of(first | value) : Buffer.of(first | max, value - max)
}

function textOf(text: string): Buffer {
  return Buffer.concat([integer(0, 7, text.length), Buffer.from(text)])
}

async function measure(name: string, path: string, message: Buffer): Promise<void> {
  const connection = new Connection()
  const headers = new Headers()
  await new Promise<void>(resolve => {
    connection.ready = resolve
    api.accept(connection as unknown as Duplex as Socket)
  })
  const settings = encodeFrame(frameType.settings, 0, 0, Buffer.alloc(0))
  const window = encodeWindowUpdate(0, 2 ** 31 - 65_536)
  connection.emit('data', Buffer.concat([Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'), settings, window]))
  let id = -1
  const call = (): Buffer => {
    id += 2
    const fields = [
      [':path', path],
      [':authority', '127.0.0.1:7001'],
      ['content-type', 'application/grpc'],
      ['user-agent', 'grpc-go/1.27.1'],
      ['te', 'trailers'],
      ['grpc-timeout', `${9_990_000 + (id % 9_999)}u`]
    ] as const
    const head = encodeFrame(frameType.headers, frameFlag.endHeaders, id, headers.encode(fields))
    return Buffer.concat([head, encodeFrame(frameType.data, frameFlag.endStream, id, message)])
  }
  /** Encodes the calls before it measures them. The answers of a turn are followed by the next calls, in one chunk. */
  const run = async (count: number): Promise<number> => {
    const chunks = Array.from({ length: Math.ceil(count / inFlight) }, () => {
      return Buffer.concat(Array.from({ length: inFlight }, call))
    })
    const begin = process.cpuUsage()
    for (const chunk of chunks) {
      await new Promise<void>(resolve => {
        let left = inFlight
        connection.ended = () => {
          if (--left === 0) setImmediate(resolve)
        }
        connection.emit('data', chunk)
      })
    }
    const { user, system } = process.cpuUsage(begin)
    return (user + system) / (chunks.length * inFlight)
  }
  await run(calls / 4)
  const results: number[] = []
  for (let round = 0; round < 9; round++) results.push(await run(calls / 9))
  const median = results.toSorted((a, b) => a - b)[4]!
  process.stdout.write(`${name}: ${median.toFixed(1)} µs\n`)
}

await measure('put', '/etcdserverpb.KV/Put', frameOf(putRequest, { key, value }))
await measure('get', '/etcdserverpb.KV/Range', frameOf(rangeRequest, { key }))
process.exit(0)
