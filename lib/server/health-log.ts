// Logs when this node becomes ready or stops being ready, and when it loses or regains the link to a member.
//
// It compares the current state with the last one that was logged, at intervals: what changes faster, such as
// the leader during a transfer, leaves no lines. While the log is up to date and the node is idle, it waits
// for activity instead.
import type { Cancel, Env } from '../base/env.ts'
import type { PeerState } from '../cluster/build-status.ts'
import { packageVersion } from '../node/package-version.ts'
import type { NodeLog } from '../node/run/log.ts'
import type { Readiness } from '../node/status.ts'
import type { ServerOptions } from '../options/options.ts'
import type { Status } from '../raft/interface.ts'
import type { NodeId } from '../raft/types.ts'

interface HealthLogParts {
  readonly env: Pick<Env, 'now' | 'after'>
  readonly log: NodeLog
  readonly readiness: () => Readiness
  /** Null while the node restarts, and before the cluster is created. */
  readonly peers: () => readonly PeerState[] | null
  /** Calls the listener once, as soon as readiness or links may have changed. */
  readonly whenActive: (listener: () => void) => void
  /** Called at each interval while the node is active, for checks that need no timer of their own. */
  readonly polled?: () => void
  /** Facts and text of the first `ready` line. */
  readonly introduction: () => readonly [facts: object, text: string]
}

interface PeerRecord {
  /** The state of the link that was logged last. */
  linked: boolean
  /** Since when the link has not been as logged; null while it is. */
  changedAt: number | null
  lostAt: number
  isExpected: boolean
}

const startPollMs = 50
const pollMs = 200
/** A normal start is over by then. Until then the reasons change often, and stand in the status only. */
const quietStartMs = 2_000
const repeatMs = 60_000
/** A reason that only makes progress is the same. */
const progress = /\d+ of \d+/g
/** A link counts as restored only after it has lasted this long, so that a flapping link stays lost. */
const stableLinkMs = 1_000
/** A member that this node has never reached is reported after this long. */
const firstLinkMs = 5_000

/** Turns changes of readiness and of links into log lines. */
export class HealthLog {
  /** Resolves when the node is ready for the first time. */
  readonly ready: Promise<void>
  readonly #parts: HealthLogParts
  readonly #peers = new Map<NodeId, PeerRecord>()
  #resolveReady: () => void = () => {}
  #startedAt = 0
  #wasReady = false
  /** Since when the node is not ready; null while it is. */
  #unreadyAt: number | null = null
  /** When the reasons were logged last; null where they were not. */
  #loggedAt: number | null = null
  /** Why the node is not ready for the first time, as logged last, without its progress. */
  #reasons = ''
  #cancel: Cancel | null = null
  #isStopped = false

  constructor(parts: HealthLogParts) {
    this.#parts = parts
    this.ready = new Promise(resolve => {
      this.#resolveReady = resolve
    })
  }

  start(): void {
    this.#startedAt = this.#parts.env.now()
    this.#poll()
  }

  stop(): void {
    this.#isStopped = true
    this.#cancel?.()
  }

  #poll(): void {
    if (this.#isStopped) return
    const now = this.#parts.env.now()
    const peers = this.#parts.peers()
    if (peers !== null) this.#comparePeers(peers, now)
    this.#compareReadiness(peers ?? [], now)
    this.#parts.polled?.()
    this.#cancel = this.#parts.env.after(this.#wasReady ? pollMs : startPollMs, () => {
      if (this.#isUpToDate) this.#parts.whenActive(() => this.#poll())
      else this.#poll()
    })
  }

  /** No line is waiting for its time. */
  get #isUpToDate(): boolean {
    const hasLoggedLinks = [...this.#peers.values()].every(({ changedAt }) => changedAt === null)
    return this.#wasReady && this.#unreadyAt === null && hasLoggedLinks
  }

  #compareReadiness(peers: readonly PeerState[], now: number): void {
    const { ready, reasons } = this.#parts.readiness()
    if (ready) return this.#isReady(now)
    if (!this.#wasReady) return this.#waits(reasons, now)
    if (this.#unreadyAt === null) {
      this.#unreadyAt = now
      return
    }
    if (this.#loggedAt !== null && now - this.#loggedAt < repeatMs) return
    this.#loggedAt = now
    const unreachable = peers.filter(({ isUp, isExpected }) => isExpected && !isUp).map(({ id }) => id)
    const since = now - this.#unreadyAt < repeatMs / 2 ? '' : ` for ${secondsText(now - this.#unreadyAt)}`
    const whom = unreachable.length === 0 ? '' : `; cannot reach ${unreachable.join(', ')}`
    const forMs = Math.round(now - this.#unreadyAt)
    const facts = { event: 'unready', reasons, unreachable, forMs }
    this.#parts.log.warn(facts, `not ready${since}: ${reasons.join('; ')}${whom}`)
  }

  #isReady(now: number): void {
    const { log, introduction } = this.#parts
    const [facts, text] = introduction()
    if (!this.#wasReady) {
      this.#wasReady = true
      log.info({ event: 'ready', ...facts }, text)
      this.#resolveReady()
    } else if (this.#unreadyAt !== null && this.#loggedAt !== null) {
      const afterMs = Math.round(now - this.#unreadyAt)
      log.info({ event: 'ready', ...facts, afterMs }, `ready again after ${secondsText(afterMs)}`)
    }
    this.#unreadyAt = null
    this.#loggedAt = null
  }

  /** Before the node was ready for the first time. */
  #waits(reasons: readonly string[], now: number): void {
    const text = reasons.join('; ')
    const kind = text.replaceAll(progress, '')
    const isRepeated = kind === this.#reasons && now - (this.#loggedAt ?? 0) < repeatMs
    if (now - this.#startedAt < quietStartMs || isRepeated) return
    this.#reasons = kind
    this.#loggedAt = now
    this.#parts.log.info({ event: 'waiting', reasons }, `not ready: ${text}`)
  }

  #comparePeers(peers: readonly PeerState[], now: number): void {
    const { log } = this.#parts
    const isFirst = this.#peers.size === 0 && !this.#wasReady
    for (const id of this.#peers.keys()) {
      if (peers.some(peer => peer.id === id)) continue
      this.#peers.delete(id)
      log.info({ event: 'members', removed: id }, `${id} is no longer a member`)
    }
    for (const peer of peers) {
      if (!isFirst && !this.#peers.has(peer.id)) {
        log.info({ event: 'members', added: peer.id }, `${peer.id} at ${peer.address} is a member now`)
      }
      this.#comparePeer(peer, now)
    }
  }

  #comparePeer({ id, address, isUp: linked, dialFault, isExpected }: PeerState, now: number): void {
    const known = this.#peers.get(id)
    if (known?.isExpected !== true || !isExpected) {
      const changedAt = linked || !isExpected ? null : now + firstLinkMs
      this.#peers.set(id, { linked: true, changedAt, lostAt: now, isExpected })
      return
    }
    if (linked === known.linked) {
      known.changedAt = null
      return
    }
    known.changedAt ??= now
    if (now - known.changedAt < (linked ? stableLinkMs : 0)) return
    const forMs = Math.round(known.changedAt - known.lostAt)
    const { log } = this.#parts
    if (linked) log.info({ event: 'peer', peer: id, linked, forMs }, `${id} is back after ${secondsText(forMs)}`)
    else {
      const why = dialFault === null ? '' : `: ${dialFault}`
      log.warn({ event: 'peer', peer: id, linked }, `cannot reach ${id} at ${address}${why}`)
    }
    if (!linked) known.lostAt = known.changedAt
    known.linked = linked
    known.changedAt = null
  }
}

/** Facts and text of the first `ready` line. */
export function introduceNode(options: ServerOptions, address: string): [facts: object, text: string] {
  const { id } = options
  const facts = { id, address, version: packageVersion, pid: process.pid }
  return [facts, `${id} is ready at ${endpointOf(options, address)}, process ${process.pid}`]
}

/** The address of a node as clients write it. On loopback they need no scheme. */
function endpointOf({ advertise, insecure, tls }: ServerOptions, address: string): string {
  if (tls !== null) return `wss://${advertise}`
  return insecure ? `ws://${advertise}` : address
}

function secondsText(ms: number): string {
  return ms < 10_000 ? `${(ms / 1_000).toFixed(1)} s` : `${Math.round(ms / 1_000)} s`
}

/** Logs the role of this node whenever role, term or leader have changed. */
export function logRole(log: NodeLog, { role, term }: Pick<Status, 'role' | 'term'>, leader: NodeId | null): void {
  const whose = role === 'follower' ? (leader === null ? ' without a leader' : ` of ${leader}`) : ''
  log.info({ event: 'role', role, term, leader }, `${role}${whose} in term ${term}`)
}
