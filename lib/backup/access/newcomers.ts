// Sends the address of a newcomer to its seeds. A newcomer is a node that no `--cluster` option lists, and its seeds
// are the nodes that it asks for admission.
//
// The newcomer may be the only node that can use the backup. The seeds must then use the backup through it
// (`relay-client.ts`), for which they need its address. They cannot take the address from the membership in two cases:
// before they have admitted the newcomer, and after a restart, because a node reads the backup before it opens its log.
// If either case stops the cluster, the newcomer has no leader. So it introduces itself whenever it has none, with a
// handshake that carries its address and opens no link.
import type { Env } from '../../base/env.ts'
import { sleep } from '../../base/process/sleep.ts'
import { Dialler } from '../../network/dialler.ts'
import type { Identity } from '../../network/handshake.ts'
import type { Net } from '../../network/net.ts'
import type { LinkRefusal } from '../../protocol/peer.ts'
import { relayPath } from './relay-messages.ts'

interface IntroductionParts {
  readonly net: Net
  readonly identity: Identity
  /** `host:port` of this node. */
  readonly address: string
  readonly seeds: readonly string[]
  readonly hasLeader: () => boolean
  readonly signal: AbortSignal
}

/** A normal admission takes less time than this, so most nodes never send an introduction. */
const introduceEveryMs = 3_000
const rememberedMs = 4 * introduceEveryMs
const handshakeOnly: LinkRefusal = { code: 'duplicate', text: 'only an introduction' }

/** The nodes that have lately introduced themselves to this one. */
export class Newcomers {
  readonly #env: Pick<Env, 'now'>
  readonly #heardAt = new Map<string, number>()

  constructor(env: Pick<Env, 'now'>) {
    this.#env = env
  }

  get addresses(): string[] {
    this.#forgetOld()
    return [...this.#heardAt.keys()]
  }

  /** Remembers the address, and returns the refusal with which the caller ends the handshake. */
  add(address: string): LinkRefusal {
    this.#forgetOld()
    this.#heardAt.set(address, this.#env.now())
    return handshakeOnly
  }

  #forgetOld(): void {
    for (const [address, at] of this.#heardAt) if (this.#env.now() - at > rememberedMs) this.#heardAt.delete(address)
  }
}

/** Runs until the signal aborts, and never rejects. */
export async function introduceWhileLeaderless(parts: IntroductionParts): Promise<void> {
  const { net, identity, address, seeds, hasLeader, signal } = parts
  let isDue = false
  const diallers = seeds.map(
    seed =>
      new Dialler(net, { ...identity, traits: { address } }, null, [seed + relayPath], {
        isWanted: () => isDue,
        admit: () => null,
        checkProven: () => handshakeOnly,
        proven: () => {
          throw new Error('an introduction refuses every link')
        },
        failed: () => {}
      })
  )
  while (diallers.length > 0) {
    await sleep(identity.env, introduceEveryMs, signal).catch(() => {})
    if (signal.aborted) break
    if (hasLeader()) continue
    // Every introduction ends with a refusal, after which a dialler would retry if it were still wanted.
    isDue = true
    for (const dialler of diallers) dialler.dial()
    isDue = false
  }
  for (const dialler of diallers) dialler.stop()
}
