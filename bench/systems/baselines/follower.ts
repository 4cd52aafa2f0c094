// The follower of the no-consensus baseline: writes blocks to disk, reports the last durable index, and
// applies the records.
import { writeU64 } from '../../../lib/base/bytes.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import type { Link } from '../../../lib/network/net.ts'
import { WsNet } from '../../../lib/network/ws-net.ts'
import { readBlock } from '../../../lib/protocol/block.ts'
import { BlockDisk } from './disk.ts'
import { AppliedState } from './state.ts'

export const peerSubprotocol = 'ceiling'
export const peerMessageBytesMax = 16_777_216
/**
 * Size of a report of the durable index. A read round, which checks that this node is reachable, is one byte longer.
 */
export const roundBytes = 8

/** Listens on a free port and returns it. */
export async function serveFollower(logDirectory: string, stateDirectory: string): Promise<number> {
  const env = realEnv()
  const net = new WsNet({ env, messageBytesMax: peerMessageBytesMax, subprotocol: peerSubprotocol })
  let leader: Link | null = null
  const disk = await BlockDisk.open(logDirectory, last => leader?.send(numbered(last)))
  const state = await AppliedState.open(stateDirectory, env, () => {})
  return await new Promise((resolve, reject) => {
    const accept = (link: Link) => {
      leader = link
      return {
        open() {},
        closed() {},
        message(bytes: Uint8Array) {
          // Returns a read round unchanged. It is one byte longer than a report of the durable index.
          if (bytes.length === roundBytes + 1) return env.defer(() => link.send(bytes))
          const block = readBlock(bytes)
          if (block === null) throw new Error('malformed block')
          disk.append(block)
          state.apply([block])
        }
      }
    }
    net.listen('127.0.0.1:0/peer', accept, (error, { port }) => (error === null ? resolve(port) : reject(error)))
  })
}

function numbered(index: number): Uint8Array {
  const bytes = new Uint8Array(roundBytes)
  writeU64(bytes, 0, index)
  return bytes
}
