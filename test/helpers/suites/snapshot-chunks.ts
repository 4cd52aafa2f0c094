// The test suite for sending snapshot chunks, for the real and the simulated transport.
import type { Test } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { type ChunkAnswer, chunksInFlightMin, type Transport } from '../../../lib/network/transport.ts'
import { type Chunk, chunkBytesMax } from '../../../lib/protocol/peer.ts'
import type { MemberKey } from '../../../lib/raft/types.ts'

/** Two members with a link between them. */
export interface ChunkRig {
  readonly sender: { readonly key: MemberKey; readonly transport: Transport }
  readonly receiver: { readonly key: MemberKey; readonly received: readonly ReceivedChunk[] }
  /** Stops the receiver. */
  stop(): Promise<void>
  until(condition: () => boolean): Promise<boolean>
  end(): Promise<void>
}

export interface ReceivedChunk {
  readonly from: MemberKey
  readonly chunk: Chunk
  readonly answer: ChunkAnswer
}

export interface ChunkResult {
  readonly at: number
  readonly error: Error | null
  readonly bytes: Uint8Array | undefined
}

/** Chunk number `at` of a snapshot whose chunks all have the maximum size. */
export function chunkOf(at: number, end = false): Omit<Chunk, 'number'> {
  const bytes = new Uint8Array(chunkBytesMax).map((_, position) => (position * 31 + at) & 0xff)
  return { last: { term: 3, index: 1_000 }, offset: at * chunkBytesMax, end, bytes }
}

export function sendTestChunk(
  transport: Transport,
  to: MemberKey,
  at: number,
  results: ChunkResult[],
  end = false
): void {
  transport.sendChunk(to, chunkOf(at, end), (error, bytes) => results.push({ at, error, bytes }))
}

export function snapshotChunkSuite(t: Test, name: string, make: () => Promise<ChunkRig>): void {
  const test = (title: string, body: (t: Test, rig: ChunkRig) => Promise<void>) => {
    void t.test(`${name}: ${title}`, async t => {
      const rig = await make()
      try {
        await body(t, rig)
      } finally {
        await rig.end()
      }
    })
  }

  test('chunks arrive complete and in order, and each gets its own response, in any order', async (t, rig) => {
    const { sender, receiver } = rig
    const results: ChunkResult[] = []
    for (let at = 0; at < chunksInFlightMin; at++)
      sendTestChunk(sender.transport, receiver.key, at, results, at === chunksInFlightMin - 1)
    t.ok(await rig.until(() => receiver.received.length === chunksInFlightMin))
    for (const [at, { from, chunk }] of receiver.received.entries()) {
      const { number, ...piece } = chunk
      t.equal(from, sender.key)
      const { bytes, ...head } = chunkOf(at, at === chunksInFlightMin - 1)
      t.match(piece, head)
      t.equal(Buffer.compare(piece.bytes, bytes), 0)
      t.ok(Number.isInteger(number))
    }
    t.equal(results.length, 0)
    for (const { chunk, answer } of receiver.received.toReversed()) {
      const at = chunk.offset / chunkBytesMax
      if (at === 1) answer(new StrettoError('CORRUPT', 'an invalid chunk'), new Uint8Array(0))
      else answer(null, Uint8Array.of(at, 7))
    }
    t.ok(await rig.until(() => results.length === chunksInFlightMin))
    t.same(
      results.map(({ at, bytes, error }) => [at, error === null ? [...bytes!] : (error as StrettoError).code]),
      [
        [3, [3, 7]],
        [2, [2, 7]],
        [1, 'CORRUPT'],
        [0, [0, 7]]
      ]
    )
    t.match(results[2]!.error, { message: 'an invalid chunk' })
  })

  test('a long series of chunks arrives, with a new chunk after each response', async (t, rig) => {
    const { sender, receiver } = rig
    const results: ChunkResult[] = []
    const count = 40
    for (let at = 0; at < count; at++) {
      sendTestChunk(sender.transport, receiver.key, at, results)
      if (at < chunksInFlightMin - 1) continue
      const next = at - chunksInFlightMin + 1
      t.ok(await rig.until(() => receiver.received.length > next))
      receiver.received[next]!.answer(null, Uint8Array.of(next))
      t.ok(await rig.until(() => results.length > next))
    }
    t.ok(await rig.until(() => receiver.received.length === count))
    t.same(
      receiver.received.map(({ chunk }) => chunk.offset / chunkBytesMax),
      Array.from({ length: count }, (_, at) => at)
    )
    t.ok(results.every(({ error }) => error === null))
  })

  test('when the receiver stops, each pending chunk fails once, and late responses are ignored', async (t, rig) => {
    const { sender, receiver } = rig
    const results: ChunkResult[] = []
    for (let at = 0; at < 3; at++) sendTestChunk(sender.transport, receiver.key, at, results)
    t.ok(await rig.until(() => receiver.received.length === 3))
    receiver.received[0]!.answer(null, Uint8Array.of(1))
    t.ok(await rig.until(() => results.length === 1))
    await rig.stop()
    t.ok(await rig.until(() => results.length === 3))
    t.same(
      results.map(({ error }) => (error as StrettoError | null)?.code),
      [undefined, 'UNAVAILABLE', 'UNAVAILABLE']
    )
    receiver.received[1]!.answer(null, Uint8Array.of(2))
    sendTestChunk(sender.transport, receiver.key, 3, results)
    t.equal(results.length, 3, 'not inside the call')
    t.ok(await rig.until(() => results.length === 4))
    t.match(results[3], { at: 3, error: { code: 'UNAVAILABLE' } }, 'without a link a chunk is refused')
  })
}
