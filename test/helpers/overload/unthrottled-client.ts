// A client without flow control: writes records to the socket of one node at a fixed rate and ignores refusals.
import { performance } from 'node:perf_hooks'
import { setTimeout as sleep } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { concatBytes, readU32, writeU32 } from '../../../lib/base/bytes.ts'
import { Random } from '../../../lib/base/random.ts'
import {
  clientFrameKind,
  clientProtocol,
  clientSubprotocol,
  framesOf,
  readErrorReply,
  readWelcome,
  writeHello
} from '../../../lib/protocol/client.ts'
import { commandOp } from '../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import {
  commandHeaderBytes,
  recordKind,
  recordOffset,
  sessionIdBytes,
  writeCommandHeader
} from '../../../lib/protocol/record.ts'

export interface UnthrottledJob {
  /** `host:port` of the node, preferably the leader. */
  readonly address: string
  readonly connections: number
  /** Puts per second, over all connections. */
  readonly perSecond: number
  readonly valueBytes: number
  readonly warmUpMs: number
  readonly durationMs: number
  readonly seed: number
}

/** Results of the measured time. */
export interface UnthrottledResult {
  /** Rate of puts, including those that the socket did not accept. */
  readonly offeredPerSecond: number
  readonly answeredPerSecond: number
  readonly refused: number
  readonly refusedWithHint: number
  /** Puts that the socket did not accept because the node had stopped reading. */
  readonly heldBack: number
}

/** Limit of the send buffer. Further puts are not sent, but count as offered. */
const unsentBytesMax = 1_048_576
const putsInRecord = 4

export async function runUnthrottled(job: UnthrottledJob): Promise<UnthrottledResult> {
  const links = Array.from({ length: job.connections }, (_, at) => new UnthrottledLink(job, at))
  try {
    await Promise.all(links.map(link => link.welcomed))
    let running = true
    const overloading = overload(job, links, () => running)
    await sleep(job.warmUpMs)
    for (const link of links) link.count()
    const begun = performance.now()
    await sleep(job.durationMs)
    const seconds = (performance.now() - begun) / 1_000
    const sums = { offered: 0, answered: 0, refused: 0, hinted: 0, heldBack: 0 }
    for (const { counts } of links) {
      for (const name of Object.keys(sums) as (keyof typeof sums)[]) sums[name] += counts[name]
    }
    running = false
    await overloading
    return {
      offeredPerSecond: Math.round(sums.offered / seconds),
      answeredPerSecond: Math.round(sums.answered / seconds),
      refused: sums.refused,
      refusedWithHint: sums.hinted,
      heldBack: sums.heldBack
    }
  } finally {
    for (const link of links) link.close()
  }
}

async function overload(
  { perSecond }: UnthrottledJob,
  links: readonly UnthrottledLink[],
  running: () => boolean
): Promise<void> {
  const begun = performance.now()
  for (let number = 0; running(); ) {
    const due = ((performance.now() - begun) * perSecond) / 1_000
    for (; number + putsInRecord <= due; number += putsInRecord) {
      links[(number / putsInRecord) % links.length]!.put()
    }
    await sleep(1)
  }
}

class UnthrottledLink {
  counts = { offered: 0, answered: 0, refused: 0, hinted: 0, heldBack: 0 }
  readonly welcomed: Promise<void>
  readonly #socket: WebSocket
  readonly #commands: Uint8Array
  readonly #random: Random
  #session = new Uint8Array(0)
  #clusterTime = 0
  #serial = 1
  #number = 0

  constructor({ address, valueBytes, seed }: UnthrottledJob, at: number) {
    this.#random = new Random(seed, `raw ${at}`)
    const value = new Uint8Array(valueBytes).fill(121)
    const key = new TextEncoder().encode(`raw/${at}`)
    this.#commands = pack(Array.from({ length: putsInRecord }, () => [commandOp.put, key, value]))
    this.#socket = new WebSocket(`ws://${address}/v1`, clientSubprotocol, { perMessageDeflate: false })
    this.welcomed = new Promise((resolve, reject) => {
      this.#socket.once('error', reject)
      this.#socket.once('open', () => {
        const { min, max } = clientProtocol
        this.#socket.send(writeHello({ protocolMin: min, protocolMax: max, name: 'raw', token: null }))
      })
      this.#socket.on('message', (data: Buffer) => {
        for (const frame of framesOf(data) ?? []) this.#hear(frame, resolve)
      })
    })
  }

  /** Starts the measured time. */
  count(): void {
    this.counts = { offered: 0, answered: 0, refused: 0, hinted: 0, heldBack: 0 }
  }

  put(): void {
    this.counts.offered += putsInRecord
    if (this.#socket.bufferedAmount > unsentBytesMax) {
      this.counts.heldBack += putsInRecord
      return
    }
    // A new session for each window of serials: refused puts are never retried, and their serials
    // would block later ones.
    if (this.#session.length === 0 || this.#serial + putsInRecord > 2_048) this.#renewSession()
    const record = concatBytes([new Uint8Array(commandHeaderBytes), this.#commands])
    const head = { session: this.#session, count: putsInRecord, serial: this.#serial, floor: 0, notAfter: 0 }
    writeCommandHeader(record, recordKind.command, head, 5_000)
    writeU32(record, recordOffset.term, ++this.#number)
    this.#serial += putsInRecord
    this.#socket.send(record)
  }

  close(): void {
    this.#socket.terminate()
  }

  #hear(frame: Uint8Array, welcomed: () => void): void {
    const kind = frame[4]
    if (kind === clientFrameKind.welcome) {
      this.#clusterTime = readWelcome(frame).clusterTime
      welcomed()
    } else if (kind === clientFrameKind.applied) {
      if (readU32(frame, 8) > 0) this.counts.answered += putsInRecord
    } else if (kind === clientFrameKind.refused) {
      this.counts.refused += putsInRecord
      if (readErrorReply(frame).retryAfterMs !== null) this.counts.hinted += putsInRecord
    }
  }

  #renewSession(): void {
    this.#session = Uint8Array.from({ length: sessionIdBytes }, () => this.#random.below(256))
    new DataView(this.#session.buffer).setBigUint64(0, BigInt(this.#clusterTime))
    this.#serial = 1
  }
}
