// What the adapter uses of a Socket.IO server: its options, and the parser that decides what clients see of a payload.
import { portableCopy } from './portable-copy.ts'
import type { ClientPacket } from './recent-broadcasts.ts'

export interface SocketServer {
  readonly opts: {
    readonly connectionStateRecovery?: { readonly maxDisconnectionDuration: number }
    readonly cleanupEmptyChildNamespaces?: boolean
    readonly pingInterval?: number
    readonly pingTimeout?: number
    readonly parser?: unknown
  }
  readonly encoder: { encode(packet: object): unknown[] }
  readonly _parser: { readonly Decoder: new (limits?: object) => PacketDecoder }
}

interface PacketDecoder {
  on(event: 'decoded', listener: (packet: ClientPacket) => void): void
  add(frame: unknown): void
}

/** The limits of the default parser protect a server from its clients. Clients apply their own to what they receive. */
const noLimits = { maxAttachments: Infinity, maxPayloadElements: Infinity, maxBinaryDepth: Infinity }

/** Returns the frames that the server would send to its clients. Throws if the payload cannot be encoded. */
export function encodeFrames(server: SocketServer, nsp: string, { type, data }: ClientPacket): unknown[] {
  return server.encoder.encode({ type, data, nsp })
}

/**
 * Returns the packet that a client decodes from these frames, or throws if it would refuse them. The packet consists of
 * plain values, with `toJSON` already applied, so another instance encodes it to the same frames.
 */
export function decodeFrames({ opts, _parser: { Decoder } }: SocketServer, frames: readonly unknown[]): ClientPacket {
  const isDefaultParser = opts.parser === undefined
  const decoder = isDefaultParser ? new Decoder(noLimits) : new Decoder()
  const packets: ClientPacket[] = []
  decoder.on('decoded', packet => packets.push(packet))
  for (const frame of frames) decoder.add(frame)
  if (packets[0] === undefined) throw new Error('the parser cannot decode what it has encoded')
  const { type, data } = packets[0]
  // A custom parser may create instances of classes.
  return { type, data: isDefaultParser ? data : (portableCopy(data) as unknown[]) }
}
