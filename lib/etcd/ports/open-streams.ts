// The open streaming calls. The node ends them when it stops. It also ends those whose clients require a leader
// (`hasleader`) once it has been without one for some time.
import { knownError } from '../errors.ts'

/** Three election timeouts of etcd. */
const leaderlessMsMax = 3_000
const checkMs = 500

/** Tracks the streaming calls of a node, so that it can end them. */
export class OpenStreams {
  readonly #hasLeader: () => boolean
  /** Maps the function that ends a call to whether its client needs a leader. */
  readonly #open = new Map<(error: Error) => void, boolean>()
  #timer: NodeJS.Timeout | null = null
  #ledAt = 0

  constructor(hasLeader: () => boolean) {
    this.#hasLeader = hasLeader
  }

  /** @throws EtcdError if no leader is known */
  checkLeader(): void {
    if (!this.#hasLeader()) throw noLeader()
  }

  /** Resolves when the call is `served`. Rejects if the node ends it. */
  async untilEnd(served: Promise<void>, needsLeader: boolean): Promise<void> {
    let stop: (error: Error) => void = () => {}
    const stopped = new Promise<never>((_, reject) => {
      stop = reject
    })
    this.#open.set(stop, needsLeader)
    if (this.#timer === null) {
      this.#ledAt = performance.now()
      this.#timer = setInterval(() => this.#look(), checkMs).unref()
    }
    try {
      await Promise.race([served, stopped])
    } finally {
      this.#open.delete(stop)
      if (this.#open.size === 0) {
        clearInterval(this.#timer)
        this.#timer = null
      }
    }
  }

  stop(): void {
    for (const stop of this.#open.keys()) stop(knownError('unavailable', 'server stopped'))
  }

  #look(): void {
    if (this.#hasLeader()) this.#ledAt = performance.now()
    else if (performance.now() - this.#ledAt >= leaderlessMsMax)
      for (const [stop, needsLeader] of this.#open) if (needsLeader) stop(noLeader())
  }
}

function noLeader(): Error {
  return knownError('unavailable', 'no leader')
}
