// A client's link with little bandwidth, on which a message waits behind the earlier ones of its own connection only.
import type { Client } from '../../../../lib/client/kv-client.ts'
import type { MachineClient } from '../../../../lib/client/machine-client.ts'
import type { MemoryLink } from '../../../../lib/network/memory-net.ts'
import type { Testbed } from './testbed.ts'

/** This is 1 Mbit/s. */
export const thinBytesPerMs = 125

/** A browser sees nothing of a message before all of it has arrived. */
export type Runtime = 'node' | 'browser'

/** Returns the client's end of each connection that has carried a message since this call. */
export function useThinLink(
  testbed: Testbed,
  client: Client | MachineClient,
  runtime: Runtime,
  oneWayMs = 50,
  bytesPerMs = thinBytesPerMs
): ReadonlySet<MemoryLink> {
  const host = testbed.processOf(client).name
  const ends = new Set<MemoryLink>()
  /** The bytes that were sent to each end, and when the last of them leaves. */
  const queues = new Map<MemoryLink | null, { readonly bytes: number; readonly freeAt: number }>()
  const busyMs = (end: MemoryLink | null): number => Math.max(0, (queues.get(end)?.freeAt ?? 0) - testbed.now)
  const carried = (end: MemoryLink | null): number => (queues.get(end)?.bytes ?? 0) - busyMs(end) * bytesPerMs
  // While a large request arrives, a real node sends a small sign of life each second.
  const received = (end: MemoryLink): number => carried(end) + Math.floor(carried(end.peer) / bytesPerMs / 1_000)
  testbed.cluster.memoryNetwork.carry = (message, end) => {
    const own = end.host === host ? end : end.peer
    if (own?.host !== host) return false
    if (!ends.has(own))
      Object.defineProperty(own, 'bytesReceived', { get: () => (runtime === 'node' ? received(own) : undefined) })
    ends.add(own)
    const ms = busyMs(end) + message.length / bytesPerMs
    queues.set(end, { bytes: (queues.get(end)?.bytes ?? 0) + message.length, freeAt: testbed.now + ms })
    end.arrive(message, ms + oneWayMs)
    return true
  }
  return ends
}
