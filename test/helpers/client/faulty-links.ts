// Real connections of a client, on which a test causes the faults that a kill causes only by chance.
import { concatBytes } from '../../../lib/base/bytes.ts'
import type { ClientLink, ClientLinkHandler, ClientNet } from '../../../lib/network/net.ts'
import { clientFrameKind, framesOf } from '../../../lib/protocol/client.ts'
import { clientNet } from './single-node-client.ts'

/** Loses the results of writes, or lets a write overtake the one before it. */
export class FaultyLinks implements ClientNet {
  /** While this is true, a link closes instead of delivering the result of a write. */
  losesResults = false
  /** Exchanges the first two writes of the next message that has several, and then becomes false. */
  swapsNextWrites = false
  readonly #net = clientNet()

  dial(address: string, handler: ClientLinkHandler): ClientLink {
    const link = this.#net.dial(address, {
      open: () => handler.open(faulty),
      message: bytes => {
        if (this.losesResults && hasFrame(bytes, clientFrameKind.applied)) link.close()
        else handler.message(bytes)
      },
      closed: by => handler.closed(by)
    })
    const faulty: ClientLink = { send: bytes => this.#send(link, bytes), close: () => link.close() }
    return faulty
  }

  #send(link: ClientLink, bytes: Uint8Array): void {
    const frames = framesOf(bytes)!
    const [first, second] = [...frames.keys()].filter(at => frames[at]![4] === clientFrameKind.command)
    if (!this.swapsNextWrites || second === undefined) return link.send(bytes)
    this.swapsNextWrites = false
    link.send(concatBytes(frames.with(first!, frames[second]!).with(second, frames[first!]!)))
  }
}

function hasFrame(message: Uint8Array, kind: number): boolean {
  return framesOf(message)!.some(frame => frame[4] === kind)
}
