// Real connections of a client, on which a test causes the faults that a kill causes only by chance.
import type { ClientLink, ClientLinkHandler, ClientNet } from '../../../lib/network/net.ts'
import { clientFrameKind, framesOf } from '../../../lib/protocol/client.ts'
import { clientNet } from './single-node-client.ts'

/** Loses the results of writes, or lets a write overtake the one before it. */
export class FaultyLinks implements ClientNet {
  /** While this is true, a link closes instead of delivering the result of a write. */
  losesResults = false
  readonly #net = clientNet()
  #onHold: (() => void) | null = null
  #sendHeld: (() => void) | null = null

  /** Holds the next message with a write until another one has been sent. Resolves when it is held. */
  holdNextWrite(): Promise<void> {
    return new Promise(resolve => {
      this.#onHold = resolve
    })
  }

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
    if (!hasFrame(bytes, clientFrameKind.command)) return link.send(bytes)
    if (this.#onHold === null) {
      link.send(bytes)
      this.#sendHeld?.()
      this.#sendHeld = null
    } else {
      this.#sendHeld = () => link.send(bytes)
      this.#onHold()
      this.#onHold = null
    }
  }
}

function hasFrame(message: Uint8Array, kind: number): boolean {
  return framesOf(message)!.some(frame => frame[4] === kind)
}
