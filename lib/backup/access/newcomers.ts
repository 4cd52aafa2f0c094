// Sends the address of a newcomer to the nodes that may need it. A newcomer is a node that no `--cluster` option lists
// by its address. If the option names DNS, that is every node, because DNS may list a new instance late. The seeds of a
// newcomer are the nodes that it asks for admission.
//
// The newcomer may be the only node that can use the backup. The others must then use the backup through it
// (`relay-client.ts`), for which they need its address. They cannot take the address from the membership in two cases:
// before they have admitted the newcomer, and after a restart, because a node reads the backup before it opens its log.
// If either case stops the cluster, the newcomer has no leader. So it introduces itself whenever it has none, with a
// handshake that carries its address.
//
// It sends that introduction to its seeds, and to the voters in its log in case the seeds are gone. All other nodes get
// the address from these, when they ask them for a relay.
import type { Env } from '../../base/env.ts'
import { sleep } from '../../base/process/sleep.ts'
import { Dialler } from '../../network/dialler.ts'
import type { Identity } from '../../network/handshake.ts'
import type { Net } from '../../network/net.ts'
import { relayPath } from './relay-messages.ts'

interface IntroductionParts {
  readonly net: Net
  readonly identity: Identity
  /** `host:port` of this node. */
  readonly address: string
  /** Empty while this node need not introduce itself. */
  readonly seeds: () => readonly string[]
  /** The addresses of the voters in the log of this node. */
  readonly voters: () => readonly string[]
  readonly hasLeader: () => boolean
  readonly signal: AbortSignal
}

/** A normal admission takes less time than this, so most nodes never send an introduction. */
const introduceEveryMs = 3_000
/** The most nodes that are dialled in one round. A large cluster without a leader would otherwise be flooded. */
const targetsMax = 6
const rememberedMs = 4 * introduceEveryMs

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

  add(address: string): void {
    this.#forgetOld()
    this.#heardAt.set(address, this.#env.now())
  }

  #forgetOld(): void {
    for (const [address, at] of this.#heardAt) if (this.#env.now() - at > rememberedMs) this.#heardAt.delete(address)
  }
}

/** Runs until the signal aborts, and never rejects. */
export async function introduceWhileLeaderless(parts: IntroductionParts): Promise<void> {
  const { net, identity, address, seeds, voters, hasLeader, signal } = parts
  const diallers = new Map<string, Dialler>()
  let isDue = false
  const diallerFor = (target: string): Dialler =>
    new Dialler(net, { ...identity, traits: { address } }, null, [target + relayPath], {
      isWanted: () => isDue,
      admit: () => null,
      checkProven: () => null,
      // The other node closes the link as soon as it has the address.
      proven: link => ({ open: () => {}, closed: () => {}, message: () => link.close() }),
      failed: () => {}
    })
  for (let round = 0; !signal.aborted; round++) {
    await sleep(identity.env, introduceEveryMs, signal).catch(() => {})
    const isNeeded = !signal.aborted && !hasLeader() && seeds().length > 0
    const known = [...new Set(isNeeded ? [...seeds(), ...voters()] : [])].filter(each => each !== address).toSorted()
    const targets = new Set(known.filter((_, at) => (at + round * targetsMax) % known.length < targetsMax))
    for (const [target, dialler] of diallers) {
      if (targets.has(target)) continue
      dialler.stop()
      diallers.delete(target)
    }
    for (const target of targets) if (!diallers.has(target)) diallers.set(target, diallerFor(target))
    // A dialler retries for as long as it is wanted, and one attempt in each round is enough.
    isDue = true
    for (const dialler of diallers.values()) dialler.dial()
    isDue = false
  }
}
