// Protocol versions between nodes, and the WebSocket subprotocol that requests them.

/** Lowest and highest version, both included. */
export type VersionRange = readonly [number, number]

/**
 * The versions of the protocol between nodes that this code speaks. 2: questions of members have a frame of their own.
 * 3: leaders give votes to members, and take them back. 4: replies say that a node stops, and every node without a cluster
 * reports to all others.
 */
export const protocolRange: VersionRange = [1, 4]

/** Largest version number: it fits in 16 bits. */
export const versionMax = 65_535

/** Requested in the WebSocket handshake, so that other clients are refused before the first frame. */
export const peerSubprotocol = 'stretto-peer'

/** The highest version that both sides support; null if there is none. */
export function sharedVersion(mine: VersionRange, theirs: VersionRange): number | null {
  const highest = Math.min(mine[1], theirs[1])
  return highest >= Math.max(mine[0], theirs[0]) ? highest : null
}
