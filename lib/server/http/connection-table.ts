// Decides which connections the port of a node keeps, so that clients cannot use up the descriptors of its process.
//
// Only a request shows whether a connection is from a client, a peer or a probe. So the port accepts every connection,
// and the first request of a client or a peer asks for its admission. Probes need none. These rules hold:
//
// - No more connections are open than the total limit, and each kind can always reach its own limit.
// - Only HTTP exceeds its limit, because it needs a connection for each parallel request. It borrows the room that
//   stretto's clients do not use, and loses a connection whenever one of them needs that room.
// - Otherwise an admitted connection stays open. Only an idle one of HTTP/1 makes room for a new client of HTTP.
// - At the total limit, a connection that waits to be closed goes first. If there is none, the host with the most
//   unadmitted connections loses its oldest one. So a host that opens many connections at the same time cannot displace
//   the peer or the probe of another host.
import type { Socket } from 'node:net'
import { declareAccounts } from '../../base/accounts.ts'
import type { Cancel, Env } from '../../base/env.ts'
import { LineLimit, type NodeLog } from '../../node/run/log.ts'
import type { ConnectionLimits } from './connection-limits.ts'

export type ConnectionKind = Exclude<keyof ConnectionLimits, 'total'>

/** What identifies a connection. With TLS, its requests have another socket than the one that was accepted. */
type Addresses = Pick<Socket, 'remoteAddress' | 'remotePort' | 'localAddress'>

interface Connection {
  readonly key: string
  readonly host: string
  readonly socket: { destroy(): unknown }
  state: ConnectionKind | 'unadmitted' | 'closed'
  /** The number of its unanswered requests of HTTP/1. */
  requests: number
}

/** A connection that was used more recently may have another request on its way. */
const idleMsMin = 10_000
/** Replaces `idleMsMin` while HTTP borrows room, so that the pool of one program does not lock out the others. */
const borrowedIdleMsMin = 1_000
/** A client has this long to read why it is refused, or to get its last response in borrowed room. */
const closeAfterMs = 1_000
const logEveryMs = 60_000

const limitNames: Readonly<Record<keyof ConnectionLimits, string>> = {
  link: 'connections of clients',
  http: "connections of HTTP and etcd's API",
  membership: 'connections for membership requests',
  peer: 'connections of other nodes',
  total: 'connections'
}

/** The open connections of a port. */
export class ConnectionTable {
  readonly #env: Pick<Env, 'now' | 'after'>
  readonly #log: Pick<NodeLog, 'warn'>
  readonly #limits: ConnectionLimits
  readonly #lines = new LineLimit(1, logEveryMs)
  readonly #open = new Map<string, Connection>()
  readonly #admitted = { link: 0, http: 0, membership: 0, peer: 0 }
  /** The unadmitted connections of each host, the least recently used first. */
  readonly #unadmitted = new Map<string, Set<Connection>>()
  /** The admitted connections of HTTP/1 that have no request, in the order of these times. */
  readonly #idleSince = new Map<Connection, number>()
  /** The connections that wait to be closed, with their timers. */
  readonly #closing = new Map<Connection, Cancel>()

  constructor(env: Pick<Env, 'now' | 'after' | 'audit'>, log: Pick<NodeLog, 'warn'>, limits: ConnectionLimits) {
    this.#env = env
    this.#log = log
    this.#limits = limits
    declareAccounts(env, () => {
      const open = [...this.#open.values()]
      const admitted = Object.entries(this.#admitted).map(([kind, total]) => {
        const parts = open.map(({ state }) => Number(state === kind))
        return [`admitted ${kind} connections`, { total, parts, kind: 'lasting' }] as const
      })
      const total = open.reduce((sum, { requests }) => sum + requests, 0)
      return { ...Object.fromEntries(admitted), 'requests of HTTP/1': { total } }
    })
  }

  /** Counts a new connection. Call the returned function when it has closed. */
  accept(socket: Addresses & Connection['socket']): () => void {
    const [key, host] = [keyOf(socket), socket.remoteAddress ?? '']
    // A client can reuse its port before this process has seen the end of the previous connection.
    const previous = this.#open.get(key)
    if (previous !== undefined) this.#close(previous)
    const connection: Connection = { key, host, socket, state: 'unadmitted', requests: 0 }
    this.#open.set(key, connection)
    this.#unadmitted.set(host, (this.#unadmitted.get(host) ?? new Set<Connection>()).add(connection))
    if (this.#open.size > this.#limits.total) this.#enforceTotal()
    return () => this.#remove(connection)
  }

  /** Returns null if the connection is admitted. Otherwise it returns the reason, and closes the connection soon. */
  admit(socket: Addresses, kind: ConnectionKind): string | null {
    const connection = this.#open.get(keyOf(socket))
    // It has closed meanwhile, and so takes no room.
    if (connection === undefined) return null
    if (connection.state !== kind && !this.#makeRoom(kind)) {
      this.#closeSoon(connection)
      this.#report(kind, connection)
      return `it has ${this.#limitOf(kind)} ${limitNames[kind]}, which is the limit; close some or use another node`
    }
    this.#uncount(connection)
    connection.state = kind
    this.#admitted[kind]++
    if (this.#admitted.http > this.#limitOf('http')) this.#returnBorrowedRoom()
    return null
  }

  /** Marks a connection of HTTP/1 as in use. Call the returned function when the response has ended. */
  beginRequest(socket: Addresses): () => void {
    const connection = this.#open.get(keyOf(socket))
    if (connection === undefined) return () => {}
    connection.requests++
    this.#idleSince.delete(connection)
    const ofHost = this.#unadmitted.get(connection.host)
    if (ofHost?.delete(connection) === true) ofHost.add(connection)
    return () => {
      if (--connection.requests === 0 && connection.state === 'http') this.#idleSince.set(connection, this.#env.now())
    }
  }

  /** The current limit, which includes the room that HTTP can borrow. */
  #limitOf(kind: keyof ConnectionLimits): number {
    return this.#limits[kind] + (kind === 'http' ? this.#limits.link - this.#admitted.link : 0)
  }

  #makeRoom(kind: ConnectionKind): boolean {
    if (this.#admitted[kind] < this.#limitOf(kind)) return true
    const [idlest] = this.#idleSince
    if (kind !== 'http' || idlest === undefined) return false
    const [connection, since] = idlest
    const isBorrowing = this.#admitted.http > this.#limits.http
    if (this.#env.now() - since < (isBorrowing ? borrowedIdleMsMin : idleMsMin)) return false
    this.#close(connection)
    return true
  }

  /** Withdraws the admission of the idlest connection of HTTP, or of the newest one if all are in use. */
  #returnBorrowedRoom(): void {
    const [idlest] = this.#idleSince.keys()
    const connection = idlest ?? [...this.#open.values()].findLast(({ state }) => state === 'http')!
    this.#uncount(connection)
    connection.state = 'unadmitted'
    this.#closeSoon(connection)
    if (idlest === undefined) this.#report('http', connection)
  }

  #closeSoon(connection: Connection): void {
    if (this.#closing.has(connection)) return
    const cancel = this.#env.after(closeAfterMs, () => this.#close(connection))
    this.#closing.set(connection, cancel)
  }

  #enforceTotal(): void {
    const [closing] = this.#closing.keys()
    if (closing !== undefined) return this.#close(closing)
    const [oldest] = [...this.#unadmitted.values()].reduce((most, each) => (each.size > most.size ? each : most))
    this.#report('total', oldest!)
    this.#close(oldest!)
  }

  /** The room is free immediately, although the socket reports its end later. */
  #close(connection: Connection): void {
    this.#remove(connection)
    connection.socket.destroy()
  }

  #remove(connection: Connection): void {
    if (connection.state === 'closed') return
    this.#uncount(connection)
    connection.state = 'closed'
    this.#open.delete(connection.key)
  }

  /** Removes all traces of the connection's current state, before it gets another one. */
  #uncount(connection: Connection): void {
    const { state, host } = connection
    this.#closing.get(connection)?.()
    this.#closing.delete(connection)
    this.#idleSince.delete(connection)
    if (state !== 'unadmitted' && state !== 'closed') this.#admitted[state]--
    const ofHost = this.#unadmitted.get(host)
    if (ofHost?.delete(connection) === true && ofHost.size === 0) this.#unadmitted.delete(host)
  }

  #report(kind: keyof ConnectionLimits, { host }: Connection): void {
    if (!this.#lines.admits(this.#env.now())) return
    const limit = this.#limitOf(kind)
    const advice = 'look for an application that does not close its clients, and check the limit of open files'
    this.#log.warn(
      { event: 'connections', kind, limit, address: host, suppressed: this.#lines.takeSuppressed() },
      `this node has reached its limit of ${limit} ${limitNames[kind]}, and has refused one from ${host}: ${advice}`
    )
  }
}

function keyOf({ remoteAddress, remotePort, localAddress }: Addresses): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`
}
