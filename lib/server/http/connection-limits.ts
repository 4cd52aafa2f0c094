// Divides the file descriptors of the process between the node's files and the connections of its port.

/** The highest number of connections of each kind, and of all together. */
export interface ConnectionLimits {
  /** The WebSockets of stretto's clients. */
  readonly link: number
  /** Clients of HTTP and of etcd's API. They can also borrow the room that `link` does not use. */
  readonly http: number
  /** Other nodes that connect as clients, for example to join, and the commands that manage the members. */
  readonly membership: number
  readonly peer: number
  readonly total: number
}

const linksMax = 4_096
const httpClientsMax = 16_384
/** Far more than the largest cluster needs. It bounds the memory of connections that only claim to be from a node. */
const peersMax = 1_024
const connectionsMax = 28_672
/** An idle node with little data needs about half of these descriptors. */
const reservedMin = 64
const connectionsMin = 16

/**
 * A quarter of the descriptors is reserved for files, outgoing connections and an embedding application. Clients get at
 * most three quarters of the rest, so that peers and probes always find room.
 */
export function connectionLimitsFor(descriptors: number): ConnectionLimits {
  const available = Math.max(connectionsMin, Math.min(descriptors - reservedMin, Math.floor(descriptors * 0.75)))
  return {
    link: Math.min(linksMax, Math.floor(available / 2)),
    http: Math.min(httpClientsMax, Math.floor(available / 4)),
    membership: Math.min(linksMax, Math.floor(available / 8)),
    peer: peersMax,
    total: Math.min(connectionsMax, available)
  }
}
