// What a node records about the requests of its clients: durations, traffic, slow ones, hot keys and administrative
// acts. Clients that ask for it with `explain` get the time of each stage.
import type { Env } from '../../base/env.ts'
import { codeOfNumber, errorCodes, numberOfCode, StrettoError } from '../../base/errors/errors.ts'
import { LatencyHistogram } from '../../base/latency-histogram.ts'
import type { Node } from '../../node/node.ts'
import type { ReadTimeline } from '../../node/requests/reads.ts'
import type { NodeLog } from '../../node/run/log.ts'
import { firstRevisionOf, outcomeOf, stagesOfWrite, type WriteOutcome } from '../../node/run/write-outcome.ts'
import type { ServerMachine } from '../../node/server-machine.ts'
import type { WriteResult } from '../../node/write-result.ts'
import type { ServerOptions } from '../../options/options.ts'
import { clientFrameKind, framesOf } from '../../protocol/client.ts'
import type { MsgpackValue } from '../../protocol/msgpack.ts'
import type { Caller } from '../../protocol/record.ts'
import {
  readStages,
  readStageTimings,
  type StageTimings,
  writeStages,
  writeStageTimings
} from '../../protocol/timings.ts'
import { Audit, auditText, keysOverHttp } from '../auth/audit.ts'
import { logClient } from '../debug-log.ts'
import { ClientIdentity, type ClientRequest, operationNames, readRequest, specialOperation } from './client-request.ts'
import { HotKeys } from './hot-keys.ts'
import { RefusalCounters } from './refusal-counters.ts'
import { SlowLog, slowText } from './slow-log.ts'
import { type RequestSeries, TrafficHistory } from './traffic-history.ts'

interface RequestObserversParts {
  readonly env: Env
  readonly log: NodeLog
  readonly options: Pick<ServerOptions, 'auditWrites'>
  /** Null while the node restarts. */
  readonly machine: () => ServerMachine | null
}

/** The request observers of a node, which all connections share. */
export class RequestObservers {
  readonly slowLog: SlowLog
  readonly requestTimes = new RequestTimes()
  readonly refusals = new RefusalCounters()
  readonly traffic: TrafficHistory
  readonly hotKeys: HotKeys
  readonly audit: Audit
  readonly auditsWrites: boolean
  readonly machine: RequestObserversParts['machine']
  /** A client has said hello, or has left. */
  readonly clientChanged: (client: ClientIdentity, connected: boolean) => void

  constructor({ env, log, options, machine }: RequestObserversParts) {
    this.machine = machine
    this.slowLog = new SlowLog(line => {
      log.warn({ event: 'slow', ...line }, slowText(line))
      this.traffic.addSlow(line)
    })
    this.traffic = new TrafficHistory(env, () => this.requestTimes.series())
    this.hotKeys = new HotKeys({ env, watchersOf: key => machine()?.store?.watchersOf(key) ?? 0 })
    this.auditsWrites = options.auditWrites
    this.audit = new Audit({
      env,
      writes: options.auditWrites,
      nameOf: caller => machine()?.users?.userOf(caller)?.name ?? null,
      calls: () => machine()?.calls,
      log: line => log.info({ event: 'audit', ...line }, auditText(line))
    })
    this.clientChanged = (client, connected) => logClient(log, client, connected)
  }
}

const outcomes = errorCodes.length + 1

/**
 * Durations by operation and outcome. Allocates nothing, except at the first request of an operation with this outcome.
 */
export class RequestTimes {
  readonly #histograms = new Map<number, LatencyHistogram>()

  /** @param code - Number of the error, 0 for none. All operations of a frame count under the first one. */
  record(operation: number, count: number, code: number, ms: number): void {
    const key = operation * outcomes + code
    let histogram = this.#histograms.get(key)
    if (histogram === undefined) {
      histogram = new LatencyHistogram()
      this.#histograms.set(key, histogram)
    }
    histogram.observe(ms, count)
  }

  /** Each command counts under its own outcome. A resolve record only asks for outcomes, which are its answer. */
  recordWrite({ operation, count }: ClientRequest, { refused, each }: WriteOutcome, ms: number): void {
    let others = count
    for (const outcome of operation === specialOperation.resolve ? [] : each) {
      if (outcome === null || outcome.status === 0) continue
      // A leader of a newer release may know further errors.
      this.record(operation, 1, numberOfCode(codeOfNumber(outcome.status)), ms)
      others--
    }
    if (others > 0) this.record(operation, others, refused, ms)
  }

  series(): RequestSeries[] {
    return [...this.#histograms].map(([key, histogram]) => {
      const code = key % outcomes
      const operation = operationNames.get((key - code) / outcomes)!
      return { operation, outcome: code === 0 ? 'ok' : codeOfNumber(code).toLowerCase(), histogram }
    })
  }
}

interface PendingTimings {
  readonly request: ClientRequest
  readonly stagesMs: number[]
  readonly answeredAt: number
}

const replyAt = { write: writeStages.indexOf('reply'), read: readStages.indexOf('reply') } as const

/** Observes the requests of one connection. */
export class ConnectionObserver {
  readonly #env: Pick<Env, 'now'>
  readonly #identity: ClientIdentity
  /** Null: only the client itself gets timings. */
  readonly #observers: RequestObservers | null
  /** Timings to send before the answers of this turn. */
  #pending: PendingTimings[] = []

  /** @param address - That of the client, `host:port`. */
  constructor(env: Pick<Env, 'now'>, address: string, observers: RequestObservers | null) {
    this.#env = env
    this.#identity = new ClientIdentity(address)
    this.#observers = observers
  }

  get #slowMs(): number {
    return this.#observers?.slowLog.slowMs ?? Number.POSITIVE_INFINITY
  }

  /** The answers to the clients behind HTTP and etcd's API have not left the node yet. */
  get #refusals(): RefusalCounters | undefined {
    const { address, name } = this.#identity
    return address === keysOverHttp || (address === 'own' && name === keysOverHttp)
      ? undefined
      : this.#observers?.refusals
  }

  /** The client has said hello, with this name. */
  connected(name: string): void {
    this.#identity.setName(name)
    this.#observers?.clientChanged(this.#identity, true)
  }

  disconnected(): void {
    if (this.#identity.name !== null) this.#observers?.clientChanged(this.#identity, false)
  }

  /** A message from or to the client has this size. */
  transferred(bytes: number): void {
    this.#observers?.hotKeys.recordBytes(this.#identity, bytes)
  }

  /** A request has been refused, whoever has sent it. */
  refused(caller: Caller | null, error: StrettoError, frame?: Uint8Array): void {
    const source = { caller, address: this.#identity.address }
    this.#observers?.audit.refused(source, 'request', error, undefined, calls => frame && calls.describe(frame).names())
  }

  /** So many calls get this error. */
  countRefusal(error: StrettoError, calls: number): void {
    this.#refusals?.count(error, calls)
  }

  /** A request about the cluster has ended. */
  adminEnded(caller: Caller | null, request: readonly MsgpackValue[], error: StrettoError | null): void {
    this.#observers?.audit.request({ caller, address: this.#identity.address }, request, error)
  }

  /** @param count - The number of queries, if the frame is a list. */
  begin(frame: Uint8Array, number: number, arrivedAt: number, count?: number): ClientRequest {
    const machine = this.#observers?.machine()
    const described = readRequest(frame, number, arrivedAt, machine?.store?.describeRequest, machine?.calls)
    const request = count === undefined ? described : { ...described, count }
    this.#observers?.hotKeys.record(this.#identity, request)
    return request
  }

  /** Records the end of a write. Returns the result without the stage timings of the leader. */
  writeEnded(request: ClientRequest, caller: Caller | null, result: WriteResult, node: Node): WriteResult {
    const now = this.#env.now()
    const outcome = outcomeOf(result)
    if (this.#observers !== null) {
      const { requestTimes, audit, auditsWrites } = this.#observers
      requestTimes.recordWrite(request, outcome, now - request.arrivedAt)
      if (request.operation !== specialOperation.resolve && (outcome.refused !== 0 || outcome.each.length > 0))
        this.#refusals?.countWrite(outcome, request.count, this.#observers.machine())
      const mayBeNotable = request.operation !== specialOperation.resolve && (auditsWrites || outcome.each.length > 0)
      if (mayBeNotable)
        audit.write(
          { caller, address: this.#identity.address },
          request.count,
          request.calls ?? request.content,
          outcome,
          auditsWrites && result.kind !== 'refused' && outcome.refused === 0 ? firstRevisionOf(result) : 0
        )
    }
    if (!request.explain && now - request.arrivedAt < this.#slowMs) return result
    if (result.kind === 'relayed') return { kind: 'relayed', bytes: this.#relayed(request, result.bytes, outcome, now) }
    this.#report(request, stagesOfWrite(result, node, request.arrivedAt, now), outcome.refused, now)
    return result
  }

  /** Records the end of a read. `servedAt`: when its query started; `error`: null if the read was answered. */
  readEnded(request: ClientRequest, stamps: ReadTimeline | null, servedAt: number, error: Error | null): void {
    const now = this.#env.now()
    const { operation, count, arrivedAt } = request
    const refused = error === null ? 0 : numberOfCode(error instanceof StrettoError ? error.code : 'UNAVAILABLE')
    this.#observers?.requestTimes.record(operation, count, refused, now - arrivedAt)
    if (!request.explain && now - arrivedAt < this.#slowMs) return
    this.#report(request, error === null ? stagesOfRead(stamps, arrivedAt, servedAt, now) : [], refused, now)
  }

  /** The timings for the answers that are sent now; null if there are none. */
  takeTimingFrames(): Uint8Array[] | null {
    if (this.#pending.length === 0) return null
    const now = this.#env.now()
    const frames = this.#pending.map(({ request: { number, of }, stagesMs, answeredAt }) => {
      stagesMs[replyAt[of]] = now - answeredAt
      return writeStageTimings({ number, of, stagesMs })
    })
    this.#pending = []
    return frames
  }

  /** Adds the time for forwarding to the stage timings of the leader. */
  #relayed(request: ClientRequest, bytes: Uint8Array, { refused }: WriteOutcome, now: number): Uint8Array {
    const { explained, answer } = takeExplained(bytes)
    const stagesMs = (explained?.stagesMs ?? []).slice(0, replyAt.write)
    while (stagesMs.length <= replyAt.write) stagesMs.push(0)
    const atLeader = stagesMs.reduce((sum, ms) => sum + ms, 0)
    stagesMs.push(Math.max(0, now - request.arrivedAt - atLeader))
    this.#report({ ...request, explain: explained !== null }, stagesMs, refused, now)
    return answer
  }

  /** @param refused - Number of the error, 0 for none. */
  #report(request: ClientRequest, stagesMs: number[], refused: number, now: number): void {
    if (now - request.arrivedAt >= this.#slowMs)
      this.#observers!.slowLog.report(this.#identity, request, stagesMs, refused, now)
    if (request.explain && refused === 0 && stagesMs.length > 0) {
      this.#pending.push({ request, stagesMs, answeredAt: now })
    }
  }
}

/** Milliseconds in the order of `readStages`, up to the query. */
function stagesOfRead(stamps: ReadTimeline | null, arrivedAt: number, servedAt: number, now: number): number[] {
  if (stamps === null) return [0, 0, servedAt - arrivedAt, now - servedAt]
  const { askedAt, grantedAt } = stamps
  return [askedAt - arrivedAt, grantedAt - askedAt, servedAt - grantedAt, now - servedAt]
}

/** Splits the answer of a leader. `explained` is null if it does not begin with valid stage timings. */
function takeExplained(bytes: Uint8Array): { readonly explained: StageTimings | null; readonly answer: Uint8Array } {
  const first = framesOf(bytes)?.[0]
  if (first === undefined || first[4] !== clientFrameKind.explained) return { explained: null, answer: bytes }
  const answer = bytes.subarray(first.length)
  try {
    return { explained: readStageTimings(first), answer }
  } catch (error) {
    if (!(error instanceof StrettoError)) throw error
    return { explained: null, answer }
  }
}
