// Whatever a request holds at a node is free again when it has ended: every kind of request, with every kind of end.
// A leak shows as a node that takes fewer requests than a new one.
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { clientFrameKind, type QueryFrame, writeControlFrame } from '../../lib/protocol/client.ts'
import { proposal } from '../helpers/node/fake-node-parts.ts'
import { Harness, nothing, question } from './client-service-harness.ts'

type Connection = ReturnType<Harness['connected']>

const timeoutMs = 100
const memoryBytes = 16_777_216
/** More requests than any of the limits below admits. */
const numbers = Array.from({ length: 30 }, (_, at) => at + 1)
const fault = new StrettoError('UNAVAILABLE', 'a fault')

function startNode(): Harness {
  const node = {
    count: 3,
    peers: 'all',
    limits: { readBytesMax: 8_192, queuedBytesMax: 8_192, uncommittedBytesMax: 4_096 }
  } as const
  return new Harness(node, { scansMax: 8, pauseBytes: 100_000, windowMs: 0, windowsCostMin: 20_000 }).lead()
}

const query = (options: Partial<QueryFrame>) => (number: number) => question({ number, timeoutMs, ...options })
const requests = {
  writes: (number: number) => proposal(200, { number, timeoutMs }),
  reads: query({}),
  'stale reads': query({ consistency: 'stale', maxAgeMs: 1 }),
  'reads of a future revision': query({ leastRevision: 9 }),
  scans: query({ scan: true }),
  'stale scans': query({ scan: true, consistency: 'stale', maxAgeMs: 1 }),
  'scans of a future revision': query({ scan: true, leastRevision: 9 })
}

/** Ends what the machine is working on, and what that causes. */
function answerAll(harness: Harness, error: Error | null = null, bytes = nothing): void {
  const { queries, scans } = harness.machine
  do {
    for (const { done } of queries.splice(0)) done(error, bytes)
    for (const { done } of scans.flatMap(({ asked }) => asked.splice(0))) done(error, { bytes, last: true })
    harness.settle()
  } while (queries.length > 0 || scans.some(({ asked }) => asked.length > 0))
}

/** The connection fills up whenever queries run, so their large answers are dropped. Returns how many have run. */
function receiveSlowly(harness: Harness, { link, handler }: Connection): number {
  let runs = 0
  for (let round = 0; round < 3; round++) {
    link.buffered = 200_000
    handler.message(writeControlFrame(clientFrameKind.ping, 1))
    harness.settle()
    runs += harness.machine.queries.length
    answerAll(harness, null, new Uint8Array(20_000))
    link.buffered = 0
    harness.play.time.run(20)
  }
  return runs
}

const endings: Readonly<Record<string, (harness: Harness, connection: Connection) => void>> = {
  answers: () => {},
  'errors of the machine': harness => {
    harness.machine.fault = fault
    answerAll(harness, fault)
  },
  cancellations: (_, { handler }) => {
    for (const number of numbers) handler.message(writeControlFrame(clientFrameKind.cancel, number))
  },
  'a close in the middle of a message': (_, { link, handler }) => {
    handler.large!(100_000)
    link.close()
  },
  'a malformed message': (_, { handler }) => {
    handler.large!(100_000)
    handler.message(Uint8Array.of(1))
  },
  'a client that does not receive': (harness, { link }) => {
    link.buffered = 200_000
    answerAll(harness, null, new Uint8Array(20_000))
  },
  'a client that receives slowly': (harness, connection) => void receiveSlowly(harness, connection),
  'a lost quorum': ({ play }) => {
    play.peers = 'none'
    play.time.run(3_000)
  },
  'an election': ({ play }) => play.receive(2, play.status.term + 1, { kind: 'timeout-now' }),
  'another leader': ({ play }) => play.append(2, play.status.term + 1)
}

/** Lets the requests time out, ends all faults, and waits until the node leads again. */
function recover(harness: Harness, { link }: Connection): void {
  const { play, machine } = harness
  play.time.run(500)
  for (const [at, { done }] of play.transport.forwards.splice(0).entries())
    done(at % 2 === 0 ? fault : new StrettoError('OVERLOADED', 'the queue is full'), nothing)
  play.peers = 'all'
  machine.fault = null
  link.buffered = 0
  play.lead().time.run(210)
  answerAll(harness)
}

function measureCapacity(harness: Harness, connection: Connection) {
  const { play, machine, memory, port } = harness
  const { link, handler } = connection
  const held = {
    connections: port.count,
    pauses: link.pauses - link.resumes,
    writeBytes: play.node.pendingBytes,
    reads: play.node.waitingReads,
    sources: machine.scans.filter(({ closes }) => closes === 0).length
  }
  // A single reservation is always granted, whatever its size.
  let reservations = 0
  for (const free of [1, memoryBytes - 1].map(bytes => memory.reserve(bytes, () => reservations++)).toReversed()) free()

  // A refused write forfeits the transit window, which earlier answers may have enlarged.
  handler.message(proposal(10_000, { number: 1, timeoutMs }))
  harness.settle()
  // With a second active connection, the load of the whole node decides when the first is paused.
  harness.connected().handler.message(requests.reads(1))
  const taken = [requests.reads, requests.writes, requests.scans].map(request => {
    link.take()
    const { pauses } = link
    let untilPause = 0
    for (const number of numbers) {
      handler.message(request(number))
      if (link.pauses === pauses) untilPause++
    }
    answerAll(harness)
    const replies = link.take()
    return {
      untilPause,
      replies: replies.length,
      refused: replies.filter(frame => frame[4] === clientFrameKind.refused).length
    }
  })
  handler.message(question({ consistency: 'stale' }))
  return { held, reservations, taken, runsOfDroppedQuery: receiveSlowly(harness, connection) }
}

const unused = startNode()
const capacity = measureCapacity(unused, unused.connected())

t.test('the measurement reaches each limit of a new node', async t => {
  t.equal(capacity.reservations, 2)
  t.ok(capacity.runsOfDroppedQuery > 1)
  for (const { untilPause, refused } of capacity.taken) t.ok(untilPause < numbers.length && refused > 0)
})

for (const [ending, end] of Object.entries(endings)) {
  t.test(`a node has its whole capacity again after ${ending}`, async t => {
    for (const [kind, request] of Object.entries(requests)) {
      const harness = startNode()
      let connection = harness.connected()
      for (const stage of ['queued', 'replicating', 'running']) {
        harness.play.time.run(10)
        if (stage === 'replicating') harness.play.peers = 'votes'
        for (const number of numbers) {
          connection.handler.large!(100_000)
          connection.handler.message(request(number))
        }
        if (stage !== 'queued') harness.settle()
        end(harness, connection)
        harness.accounts.checkSums()
        recover(harness, connection)
        await harness.accounts.checkSettled(ms => harness.play.time.run(ms))
        if (connection.link.closed) connection = harness.connected()
      }
      t.strictSame(measureCapacity(harness, connection), capacity, kind)
    }
  })
}
