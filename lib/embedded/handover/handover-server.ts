// Wraps the node of an instance that knows of other instances only through the bucket. Only the instance that owns the
// backup can serve, so the backup has to move to the one that has visitors, that is, HTTP requests which need the
// store. This module asks for the backup and hands it over, as `handover-policy.ts` decides.
//
// A handover is an orderly stop of the node, so it is as safe as a stop by SIGTERM. The process keeps running, because
// the platform may send visitors here again, as in a rollback. It starts a new node, which waits for the backup like
// that of a new instance.
import { EventEmitter } from 'node:events'
import { type HandoverRequest, readHandoverRequest, requestHandover } from '../../backup/lease/handover-request.ts'
import type { PeerSecrets } from '../../backup/objects/secret-fingerprints.ts'
import { intervals, shortWaits, usualPace } from '../../backup/pace.ts'
import type { ObjectStore } from '../../backup/stores/object-store.ts'
import type { Env } from '../../base/env.ts'
import { sleep } from '../../base/process/sleep.ts'
import type { ClientLink, ClientLinkHandler, ClientNet } from '../../network/net.ts'
import type { NodeLog } from '../../node/run/log.ts'
import type { NodeStatus, Readiness } from '../../node/status.ts'
import { failedLink, type OwnLinks, type OwnReads } from '../../server/clients/own-node-net.ts'
import type { ServerEvents } from '../../server/server-events.ts'
import { type ControlledServer, type LinkedServer, readinessOf } from '../controlled-server.ts'
import { demandOf, handsOver } from './handover-policy.ts'
import { Visits } from './visits.ts'

interface HandoverServerParts {
  readonly env: Env
  readonly log: NodeLog
  readonly secrets: PeerSecrets
  /** Opens the backup with requests that end when the signal aborts. */
  readonly open: (signal: AbortSignal) => ObjectStore
  /** Creates another node with the same options. */
  readonly createServer: () => Promise<LinkedServer>
  /** Reports the requests of visitors, until the signal aborts. */
  readonly watchVisitors: (visits: Visits, signal: AbortSignal) => void
}

/** What the handover needs of the application's client. */
export interface HandoverClient {
  /** Called with each call of the application. */
  onCall: (() => void) | null
  /** Called when the cluster has ended with all its writes in the backup, so the client may continue in the next. */
  leaveCluster(): void
}

const readEveryMs = shortWaits(usualPace).handoverPollMs
/**
 * How often a waiting instance repeats its request. All instances write the same object, and some services accept only
 * one write a second to it. An instance with only background work asks less often, so that it rarely overwrites the
 * request of one that has visitors.
 */
const askEveryMs = { visitors: 1_000, calls: 3_700 }
const lookEveryMs = 250
/**
 * How long this instance waits after a handover before it starts a new node, unless a visitor arrives. If the other
 * instance has not claimed the backup by then, the new node takes it back.
 */
const standAsideMs = intervals.silence * usualPace.headMs
/** The highest number of entries in `#handovers`. The oldest one is dropped for a new one. */
const instancesMax = 64
const standAsideReason = 'this instance has handed the backup over to one that has visitors'

/** A node that is stopped for each handover, and replaced by a new one. */
export class HandoverServer implements ControlledServer, OwnLinks {
  readonly #parts: HandoverServerParts
  readonly #events = new EventEmitter()
  readonly #halt = new AbortController()
  readonly #visits: Visits
  readonly #store: ObjectStore
  readonly #instance: number
  /** How often the backup was handed over to each instance. The keys come from `askerOf`. */
  readonly #handovers = new Map<string, number>()
  #node: LinkedServer
  /** True from the beginning of a handover until the next node exists. */
  #standsAside = false
  /** Since when the node has served, or has been waiting for the backup. */
  #since: number
  #serves = false
  #failure: Error | null = null

  /** @param first - A node that has not started yet. */
  constructor(parts: HandoverServerParts, first: LinkedServer) {
    const { env, open } = parts
    this.#parts = parts
    this.#visits = new Visits(env)
    this.#store = open(this.#halt.signal)
    this.#instance = env.random(0x1_0000_0000)
    this.#since = env.now()
    this.#node = this.#adopt(first)
  }

  get address(): string {
    return this.#node.server.address
  }

  get endReason(): string | null {
    return this.#failure === null ? this.#node.links.endReason : `this node has ended: ${this.#failure.message}`
  }

  get otherAddresses(): readonly string[] {
    return this.#node.links.otherAddresses
  }

  start(): Promise<void> {
    return this.#node.server.start()
  }

  stop(): Promise<void> {
    this.#halt.abort()
    return this.#node.server.stop()
  }

  /** Begins to ask for the backup and to hand it over, as this client is used. Call it after `start`. */
  serve(client: HandoverClient): void {
    const { signal } = this.#halt
    client.onCall = () => this.#visits.noteCall()
    this.#parts.watchVisitors(this.#visits, signal)
    this.#run(client).catch((error: Error) => {
      if (signal.aborted) return
      this.#failure = error
      this.#end(error)
    })
  }

  status(): NodeStatus {
    const status = this.#node.server.status()
    if (!this.#standsAside) return status
    return { ...status, ready: false, reasons: [this.#failure?.message ?? standAsideReason], phase: 'restarting' }
  }

  async askReadiness(): Promise<Readiness> {
    return this.#standsAside ? this.status() : readinessOf(this.#node.server)
  }

  on<Name extends keyof ServerEvents>(event: Name, listener: ServerEvents[Name]): void {
    this.#events.on(event, listener)
  }

  onEntering(listener: (clusterId: string) => void): void {
    this.#events.on('entering', listener)
  }

  dialOwn(handler: ClientLinkHandler): ClientLink {
    if (!this.#standsAside) return this.#node.links.dialOwn(handler)
    return failedLink(this.#parts.env, handler, { by: 'them', reason: standAsideReason })
  }

  ownConnection(): OwnReads | null {
    return this.#standsAside ? null : this.#node.links.ownConnection()
  }

  dialNet(): ClientNet {
    return this.#node.links.dialNet()
  }

  #adopt(node: LinkedServer): LinkedServer {
    const { server } = node
    server.onEntering(clusterId => this.#events.emit('entering', clusterId))
    server.on('ended', error => this.#end(error))
    server.on('leader', id => {
      if (this.#standsAside) return
      if (id !== null && !this.#serves) this.#since = this.#parts.env.now()
      this.#serves ||= id !== null
      this.#events.emit('leader', id)
    })
    return node
  }

  #end(error: Error): void {
    this.#halt.abort()
    this.#events.emit('ended', error)
  }

  async #run(client: HandoverClient): Promise<never> {
    for (;;) {
      await this.#askUntilServing()
      const asker = askerOf(await this.#awaitRequest())
      const earlier = this.#handovers.get(asker) ?? 0
      if (earlier === 0 && this.#handovers.size === instancesMax)
        this.#handovers.delete(this.#handovers.keys().next().value!)
      this.#handovers.set(asker, earlier + 1)
      await this.#handOver(client)
    }
  }

  async #askUntilServing(): Promise<void> {
    const { env, secrets } = this.#parts
    let askedAt = Number.NEGATIVE_INFINITY
    while (!this.#serves) {
      const demand = demandOf(this.#visits, this.#since, env.now())
      if (demand !== null && env.now() - askedAt >= askEveryMs[demand]) {
        askedAt = env.now()
        const request = {
          instance: this.#instance,
          nonce: env.random(0x1_0000_0000),
          hasVisitors: demand === 'visitors'
        }
        // An error is ignored here, because the node uses the same bucket and reports its problems.
        await requestHandover(this.#store, secrets, request).catch(() => {})
      }
      await sleep(env, lookEveryMs, this.#halt.signal)
    }
  }

  /** Resolves with a request that this instance grants. */
  async #awaitRequest(): Promise<HandoverRequest> {
    const { env } = this.#parts
    const { server } = this.#node
    const { clusterId } = server.status()
    for (let lastNonce: number | undefined; ; ) {
      await sleep(env, readEveryMs, this.#halt.signal)
      const request = await readHandoverRequest(this.#store, clusterId).catch(() => null)
      // A waiting instance keeps writing new nonces, so a request with an unchanged nonce is outdated.
      if (request === null || request.nonce === lastNonce || request.instance === this.#instance) continue
      lastNonce = request.nonce
      const handovers = this.#handovers.get(askerOf(request)) ?? 0
      if (!handsOver(this.#visits, request, handovers, this.#since, env.now())) continue
      // Only the sole member hands over, because other members would keep the cluster running and the backup open. It
      // does so even if it is not ready: a leader whose uploads fail may still write its heartbeat, and would then keep
      // every other instance from taking over.
      const { role, members } = server.status()
      this.#halt.signal.throwIfAborted()
      if (role === 'leader' && members.length === 1) return request
    }
  }

  async #handOver(client: HandoverClient): Promise<void> {
    const { env, log, createServer } = this.#parts
    const { signal } = this.#halt
    log.info({ event: 'handover' }, 'this instance has no visitors, and hands the backup over to one that has')
    this.#standsAside = true
    this.#serves = false
    this.#since = env.now()
    this.#events.emit('leader', null)
    await this.#node.server.stop()
    client.leaveCluster()
    const until = env.now() + standAsideMs
    while (env.now() < until && demandOf(this.#visits, this.#since, env.now()) !== 'visitors')
      await sleep(env, lookEveryMs, signal)
    const next = await createServer()
    if (signal.aborted) await next.server.stop()
    signal.throwIfAborted()
    this.#node = this.#adopt(next)
    this.#standsAside = false
    await next.server.start()
  }
}

/**
 * Returns the key under which handovers are counted. Handovers for background work have a count of their own, so that
 * they do not lengthen the wait when the instance gets its first visitors.
 */
function askerOf({ instance, hasVisitors }: HandoverRequest): string {
  return `${instance} ${hasVisitors}`
}
