// An adapter for Socket.IO: all instances share rooms, and a client that reconnects to any of them gets what it missed.

import { setTimeout as sleep } from 'node:timers/promises'
import { serialize } from 'node:v8'
import type { Adapter, ClusterAdapterOptions } from 'socket.io-adapter'
import { rejectUnknownOptions } from '../../base/arguments.ts'
import { pooledBinary } from '../../client/values/encoding.ts'
import type { AnyStore } from '../any-store.ts'
import { asNumber } from '../lease-ttl.ts'
import { ThrottledWarnings } from '../throttled-warnings.ts'
import { defineAdapter, type StoredSession } from './adapter.ts'
import { deserialize } from './deserialize.ts'
import { MessageChannel } from './message-channel.ts'

export type * from './inferred-types.ts'

/** Options of an adapter. */
export interface AdapterOptions extends ClusterAdapterOptions {
  /**
   * The prefix of the keys. Applications that share a cluster need different prefixes.
   * @defaultValue `'socket.io/'`
   */
  readonly prefix?: string
}

/** A new cluster may have no majority yet. The application starts without it after this time. */
const startMsMax = 5_000

/**
 * Creates the adapter for a Socket.IO server. Resolves when it receives the messages of other instances.
 *
 * @param db - A client, or a namespace of one.
 * @example
 * io.adapter(await createAdapter(db))
 */
export async function createAdapter(db: AnyStore, options: AdapterOptions = {}): Promise<typeof Adapter> {
  rejectUnknownOptions(options, ['prefix', 'heartbeatInterval', 'heartbeatTimeout'])
  const { prefix = 'socket.io/', ...heartbeats } = options
  for (const [name, ms] of Object.entries(heartbeats)) asNumber(ms, name)
  const library = await import('socket.io-adapter')
  const warnings = new ThrottledWarnings()
  const channel = new MessageChannel(db.sub(`${prefix}messages/`, pooledBinary), warnings)
  const sessions = db.sub<StoredSession>(`${prefix}sessions/`, {
    encode: serialize,
    decode: bytes => deserialize(bytes) as StoredSession
  })
  await Promise.race([channel.open(), sleep(startMsMax, undefined, { ref: false })])
  return defineAdapter(library, { channel, sessions, warnings, heartbeats })
}
