// Measures the processor time of a node and of a client for each entry of a range, without sockets. The entries are
// only in the memory of the node, then only on disk, then half of them have changed since they were written to
// disk, at last twice.
//
//   node --import tsx bench/micro/ranges.ts [entries of a range, default 1000] [bytes of a value, default 256]
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Done } from '../../lib/base/env.ts'
import { unguarded } from '../../lib/base/process/guard.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { Client } from '../../lib/client/kv-client.ts'
import type { Link, LinkHandler, Net } from '../../lib/network/net.ts'
import { cutBlock, recordOffsets } from '../../lib/protocol/block.ts'
import { clientFrameKind, framesOf, readControlFrame, readQueryFrame, writeWelcome } from '../../lib/protocol/client.ts'
import { packCommand } from '../../lib/protocol/kv/commands.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, commandsIn, recordKind, writeCommandHeader } from '../../lib/protocol/record.ts'
import type { ChainedLogId } from '../../lib/raft/types.ts'
import { clientServiceLimits } from '../../lib/server/clients/client-service-parts.ts'
import { Scans } from '../../lib/server/clients/scans.ts'
import { KvMachine } from '../../lib/state/kv/kv-machine.ts'
import { createStateFiles } from '../../lib/storage/files/state-files.ts'

const [limit = 1_000, valueBytes = 256] = process.argv.slice(2).map(Number)
const seconds = 4
/** Ranges that are read at once. */
const atOnce = Math.ceil(8_000 / limit)
const keysPerRecord = 100
const keys = Array.from({ length: 10_000 }, (_, at) => `bench/${String(at).padStart(8, '0')}`)
const value = new Uint8Array(valueBytes).fill(7)
const env = realEnv()
const directory = mkdtempSync(join(tmpdir(), 'stretto-ranges-'))
const machine = new KvMachine(createStateFiles(directory), env)
let last: ChainedLogId = { term: 1, index: 0, chain: 0 }

function promised<T>(call: (done: Done<T>) => void): Promise<T> {
  return new Promise((resolve, reject) => {
    call((error, result) => (error === null ? resolve(result) : reject(error)))
  })
}

async function write(written: readonly string[]): Promise<void> {
  for (let from = 0; from < written.length; from += keysPerRecord) {
    const puts = written.slice(from, from + keysPerRecord).map(key => {
      return packCommand({ op: 'put', key: Buffer.from(key), value, ifRevision: null, previous: false })
    })
    const packed = pack(puts)
    const record = new Uint8Array(commandHeaderBytes + packed.length)
    const head = { session: new Uint8Array(18), count: puts.length, serial: 1, floor: 0, notAfter: 0 }
    writeCommandHeader(record, recordKind.command, head, 0)
    record.set(packed, commandHeaderBytes)
    const block = cutBlock(0, 1, last, 1_000, [record])
    last = { term: 1, index: block.first, chain: block.chain }
    const at = recordOffsets(block)[0]!
    const commands = commandsIn(block.bytes, at)
    const batch = {
      index: block.first,
      time: 1_000,
      kind: 'command',
      commands,
      count: puts.length,
      skip: null
    } as const
    await promised(done => machine.apply([{ ...batch, block, at }], done))
  }
}

/** Frames that have not been delivered. */
let toNode: Uint8Array[] = []
let toClient: Uint8Array[] = []
let client: LinkHandler
const scans = new Scans(clientServiceLimits, {
  guard: unguarded,
  hasRoom: () => true,
  send: frame => void toClient.push(frame),
  refuse: (_, error) => {
    throw error
  }
})

function receive(frame: Uint8Array): void {
  if (frame[4] === clientFrameKind.scan) {
    const query = readQueryFrame(frame)
    scans.read(query, scans.begin(query.number)!, machine, null, () => {})
  } else if (frame[4] === clientFrameKind.credit) {
    const { number, amount } = readControlFrame(frame)
    scans.credit(number, amount)
  } else if (frame[4] === clientFrameKind.hello) {
    const state = {
      protocol: 1,
      clusterId: 'c',
      nodeId: 'n1',
      clusterTime: 0,
      leader: 'n1',
      requestBytesMax: 1_000_000
    }
    toClient.push(writeWelcome({ ...state, members: [{ id: 'n1', address: 'n1:1' }] }))
  }
}

function dial(_address: string, handler: LinkHandler): Link {
  client = handler
  const send = (bytes: Uint8Array): void => void toNode.push(...framesOf(bytes)!)
  const link: Link = { send, buffered: 0, pause: () => {}, resume: () => {}, close: () => {} }
  env.defer(() => handler.open(link))
  return link
}

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- a client only dials
const net = { dial } as unknown as Net
const db = new Client<Uint8Array>({ env, net, learnsMembers: false }, ['n1:1'], { valueEncoding: 'bytes' })
const turn = (): Promise<void> => new Promise(resolve => setImmediate(resolve))

async function read(): Promise<void> {
  const from = keys[Math.floor(Math.random() * (keys.length - limit + 1))]!
  let bytes = 0
  for await (const entry of db.range({ from, limit })) bytes += entry.value.length
  if (bytes !== limit * valueBytes) throw new Error(`${bytes} bytes of ${limit} entries`)
}

/** Runs `work` and gives its processor time in microseconds for each entry. */
async function timed(work: () => void): Promise<number> {
  const begun = process.cpuUsage()
  work()
  // The node answers, and programs continue, in later turns.
  for (let turns = 0; turns < 4; turns++) await turn()
  const { user, system } = process.cpuUsage(begun)
  return (user + system) / (atOnce * limit)
}

async function measure(state: string): Promise<void> {
  const times: { node: number; client: number }[] = []
  const end = performance.now() + 1_000 * seconds
  while (performance.now() < end) {
    const used = { node: 0, client: 0 }
    let left = atOnce
    const begin = (): void => {
      for (let count = atOnce; count > 0; count--) void read().then(() => left--)
    }
    used.client += await timed(begin)
    const isRead = (): boolean => left === 0
    while (!isRead()) {
      const requests = toNode.splice(0)
      used.node += await timed(() => requests.forEach(receive))
      const answers = toClient.splice(0)
      used.client += await timed(() => answers.forEach(answer => client.message(answer)))
    }
    times.push(used)
  }
  // The first half of the time warms up. The medians leave out what other processes disturb.
  const median = (party: 'node' | 'client'): number => {
    const sorted = times
      .slice(times.length >> 1)
      .map(used => used[party])
      .toSorted((a, b) => a - b)
    return Math.round(1_000 * sorted[sorted.length >> 1]!) / 1_000
  }
  console.log(JSON.stringify({ state, limit, nodeUsPerEntry: median('node'), clientUsPerEntry: median('client') }))
}

await promised(done => machine.open(done))
await write(keys)
await measure('in memory')
await promised(done => machine.flush(last, new Uint8Array(0), done))
await measure('on disk')
const half = keys.filter((_, at) => at % 2 === 0)
await write(half)
await measure('both')
await promised(done => machine.flush(last, new Uint8Array(0), done))
await write(half)
await measure('both, and replaced on disk')
rmSync(directory, { recursive: true })
process.exit()
