// Asks which cluster the node at an address belongs to. It uses the greeting for clients, which every release answers,
// and which needs no login.
import type { Env } from '../../base/env.ts'
import type { ClientNet, Closed } from '../../network/net.ts'
import {
  claimRank,
  clientFrameKind,
  framesOf,
  readClaim,
  readErrorReply,
  readWelcome,
  writeHello
} from '../../protocol/client.ts'
import { nodeRequestTimeoutMs } from '../membership/cluster-access.ts'
import type { AddressAnswer } from './lone-start.ts'

/** Dials once. Rejects if the answer is malformed. */
export async function askAddress(
  env: Env,
  net: ClientNet,
  address: string,
  signal: AbortSignal
): Promise<AddressAnswer> {
  const outcome = await new Promise<Uint8Array | Closed>(resolve => {
    const end = (first: Uint8Array | Closed): void => {
      cancel()
      signal.removeEventListener('abort', giveUp)
      resolve(first)
      link.close()
    }
    const link = net.dial(`${address}/v1`, {
      open: opened => opened.send(writeHello({ name: 'starting node', token: null })),
      message: end,
      closed: end
    })
    const giveUp = (): void => end({ by: 'silence', reason: 'no answer' })
    const cancel = env.after(nodeRequestTimeoutMs, giveUp)
    signal.addEventListener('abort', giveUp)
  })
  if ('by' in outcome) return outcome.isPortClosed ? { kind: 'vacant' } : { kind: 'silent', reason: outcome.reason }
  const frame = framesOf(outcome)?.[0]
  if (frame?.[4] === clientFrameKind.welcome) {
    const { clusterId, nodeId } = readWelcome(frame)
    return { kind: 'claim', claim: { clusterId, nodeId, rank: claimRank.member, startId: 0 } }
  }
  if (frame?.[4] !== clientFrameKind.refused) return { kind: 'silent', reason: 'another program answers' }
  const { code, text } = readErrorReply(frame)
  const claim = readClaim(frame)
  if (claim !== undefined) return { kind: 'claim', claim }
  return code === 'UNAVAILABLE' ? { kind: 'vacant' } : { kind: 'silent', reason: text }
}
