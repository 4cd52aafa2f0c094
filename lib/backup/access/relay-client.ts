// Lets an ephemeral node use the backup through another node, while the store refuses its own requests.
//
// A cluster of fewer than three voters commits only while it renews its lease on the backup. If its credentials expire,
// it cannot even admit the instance that brings working ones. And a node that cannot read the backup never learns that
// its cluster has ended. Through the other node, its relay, such a node renews the lease and uploads as usual.
//
// To find a relay, the node dials the addresses that it knows. A node that cannot help answers with the addresses that
// it knows in turn. So the search also reaches a node that is known only to others, whatever the role of either is.
//
// The probes of the node's own access (`backup-access.ts`) bypass the relay and keep failing. So a new node with wrong
// credentials does not become ready, and the leader moves votes to members with access
// (`node/backup/backup-health.ts`).
//
// The relay passes each call to the store once, and answers only after the store has answered. A relayed call therefore
// has the same guarantees as a direct call of an `ObjectStore`, and the lease depends on those guarantees.
import { StrettoError } from '../../base/errors/errors.ts'
import { Dialler } from '../../network/dialler.ts'
import type { Identity } from '../../network/handshake.ts'
import type { Link, LinkHandler, Net } from '../../network/net.ts'
import { forwardingStore } from '../stores/forwarding-store.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import type { ProbeOutcome } from './backup-access.ts'
import {
  type RelayAnswer,
  type RelayCall,
  type RelayOffer,
  type RelayReferral,
  readRelayMessage,
  relayPath,
  writeRelayMessage
} from './relay-messages.ts'

interface RelayClientParts {
  readonly net: () => Net
  readonly identity: Identity
  readonly url: string
  /** `host:port` of this node. */
  readonly address: string
  /** Resolves with `host:port` of all nodes that this one knows of. Never rejects. */
  readonly addresses: () => Promise<readonly string[]>
  /**
   * Whether this node belongs to a cluster. If so, it refuses a relay that finds the location empty, because that relay
   * may have a wrong endpoint.
   */
  readonly hasCluster: () => boolean
  readonly warn: (line: string) => void
  /** Ends all links. */
  readonly signal: AbortSignal
}

type RelayResult = readonly [RelayAnswer['result'], Uint8Array]

/**
 * The most nodes that are dialled after one probe. In an outage of the bucket, all nodes would otherwise dial all
 * others.
 */
const dialsMax = 4

/** Finds a node that can use the backup, and sends the calls of this process there. */
export class RelayClient {
  readonly #parts: RelayClientParts
  /** The handshakes in progress, and the links that have passed theirs, by address. */
  readonly #contacts = new Map<string, { close(): void }>()
  /** For each node that could not help, the addresses with which it has answered last. */
  readonly #referrals = new Map<string, readonly string[]>()
  /** The `reject` functions of the direct calls to the store that have no answer yet. */
  readonly #directCalls = new Set<(error: Error) => void>()
  #relay: RelayLink | null = null
  /** Why the last probe has failed; null if it has not. */
  #problem: string | null = null
  #isWanted = false
  /**
   * True if a relay has been used since the last successful probe, in which case direct calls are refused. A wrong key
   * normally stops a node at its first read. A relay gets it past that read, so a direct write after the loss of the
   * relay would store an object that no other node can decrypt.
   */
  #dependsOnRelay = false
  #dials = 0

  constructor(parts: RelayClientParts) {
    this.#parts = parts
    parts.signal.addEventListener('abort', () => this.#release())
  }

  /** Returns a store whose calls go through the relay while there is one, and otherwise to `direct`. */
  route(direct: ObjectStore, signal: AbortSignal): ObjectStore {
    return forwardingStore(direct.url, call => {
      if (this.#relay !== null && !signal.aborted) return call(this.#relay.storeUntil(signal))
      if (this.#dependsOnRelay) return Promise.reject(signal.aborted ? signal.reason : new Error(this.#problem!))
      return new Promise((resolve, reject) => {
        this.#directCalls.add(reject)
        void call(direct)
          .then(resolve, reject)
          .finally(() => this.#directCalls.delete(reject))
      })
    })
  }

  /** Call it after each probe of this node's own access. */
  onProbe(outcome: ProbeOutcome): void {
    this.#problem = outcome.kind === 'able' ? null : outcome.problem
    this.#dependsOnRelay &&= outcome.kind !== 'able'
    this.#isWanted = outcome.kind === 'cut-off'
    if (!this.#isWanted) this.#release()
    else if (this.#relay === null) void this.#parts.addresses().then(addresses => this.#dialSome(addresses))
  }

  #release(): void {
    this.#isWanted = false
    this.#relay = null
    for (const contact of this.#contacts.values()) contact.close()
    this.#contacts.clear()
    this.#referrals.clear()
  }

  /** Dials the next few addresses in round-robin order, so that repeated calls reach all of them. */
  #dialSome(known: readonly string[]): void {
    if (!this.#isWanted || this.#relay !== null) return
    const addresses = this.#withReferrals(known)
    for (let left = Math.min(dialsMax, addresses.length); left > 0; left--) {
      const address = addresses[this.#dials++ % addresses.length]!
      if (!this.#contacts.has(address)) this.#dial(address)
    }
  }

  /** Follows the referrals from the known addresses on. It forgets those of nodes that nobody names any more. */
  #withReferrals(known: readonly string[]): string[] {
    const reached = new Set(known)
    for (const address of reached) for (const other of this.#referrals.get(address) ?? []) reached.add(other)
    for (const address of this.#referrals.keys()) if (!reached.has(address)) this.#referrals.delete(address)
    reached.delete(this.#parts.address)
    return [...reached]
  }

  #dial(address: string): void {
    const { net, identity, url } = this.#parts
    let link: Link | null = null
    let refusals = 0
    const contact = {
      close: (): void => {
        dialler.stop()
        link?.close()
        if (this.#contacts.get(address) === contact) this.#contacts.delete(address)
      }
    }
    const dialler = new Dialler(net(), identity, null, [address + relayPath], {
      isWanted: () => link === null,
      admit: () => null,
      checkProven: () => null,
      proven: proven => {
        link = proven
        const relay: RelayLink = new RelayLink(url, address, proven, {
          offered: offer => (this.#accepts(offer) ? this.#use(relay) : contact.close()),
          referred: others => this.#referrals.set(address, others),
          closed: () => {
            if (this.#relay === relay) this.#relay = null
            contact.close()
          }
        })
        return relay
      },
      // During a rotation of the peer secret, the dialler needs a second attempt to try the old secret.
      failed: (_, refusal) => (refusal === null || ++refusals === 2 ? contact.close() : undefined)
    })
    this.#contacts.set(address, contact)
    dialler.dial()
  }

  #accepts({ url, isEmpty }: RelayOffer): boolean {
    const isNeeded = this.#isWanted && this.#relay === null
    return isNeeded && url === this.#parts.url && !(isEmpty && this.#parts.hasCluster())
  }

  #use(relay: RelayLink): void {
    const { url, warn } = this.#parts
    this.#relay = relay
    this.#dependsOnRelay = true
    warn(`this node uses ${url} through the node at ${relay.address}, because it cannot by itself: ${this.#problem}`)
    // Direct calls may hang for up to a minute. Rejecting them makes their callers retry through the relay now.
    for (const reject of this.#directCalls) reject(new Error(this.#problem!))
  }
}

interface RelayLinkOwner {
  offered(offer: RelayOffer): void
  referred(others: readonly string[]): void
  closed(): void
}

/** Sends calls over the link to one relay, and matches the answers to them. */
class RelayLink implements LinkHandler {
  readonly address: string
  readonly #url: string
  readonly #link: Link
  readonly #owner: RelayLinkOwner
  readonly #calls = new Map<number, (answer: RelayAnswer, body: Uint8Array) => void>()
  #number = 0

  constructor(url: string, address: string, link: Link, owner: RelayLinkOwner) {
    this.#url = url
    this.address = address
    this.#link = link
    this.#owner = owner
  }

  /** The calls of the store reject as soon as `signal` aborts. */
  storeUntil(signal: AbortSignal): ObjectStore {
    const send = (call: Omit<RelayCall, 'number'>, body?: Uint8Array) => this.#send(call, body, signal)
    const refuse = () =>
      Promise.reject(new Error(`only a node that can use ${this.#url} by itself removes objects there`))
    return {
      url: this.#url,
      put: async (name, bytes, isOnce) => void (await send({ method: 'put', name, isOnce }, bytes)),
      create: async (name, bytes) => (await send({ method: 'create', name }, bytes))[0] === true,
      get: name => send({ method: 'get', name }).then(([isFound, bytes]) => (isFound === true ? bytes : null)),
      list: async (name, range) => (await send({ method: 'list', name, ...range }))[0] as string[],
      directories: async name => (await send({ method: 'directories', name }))[0] as string[],
      remove: refuse,
      keepsVersions: refuse
    }
  }

  open(): void {}

  message(bytes: Uint8Array): void {
    const message = readRelayMessage(bytes)
    if (message === null) return this.#link.close()
    if ('url' in message.header) return this.#owner.offered(message.header as RelayOffer)
    const { others }: Partial<RelayReferral> = message.header
    if (Array.isArray(others)) return this.#owner.referred(others.filter(each => typeof each === 'string'))
    const answer = message.header as RelayAnswer
    this.#calls.get(answer.number)?.(answer, message.body)
  }

  closed(): void {
    this.#owner.closed()
    for (const [number, settle] of this.#calls) settle({ number, error: 'the link has ended' }, new Uint8Array(0))
  }

  #send(call: Omit<RelayCall, 'number'>, body: Uint8Array | undefined, signal: AbortSignal): Promise<RelayResult> {
    const number = ++this.#number
    let abort: () => void
    return new Promise<RelayResult>((resolve, reject) => {
      abort = () => reject(signal.reason)
      signal.addEventListener('abort', abort)
      this.#calls.set(number, ({ result, error, isCorrupt }, bytes) => {
        if (result !== undefined) resolve([result, bytes])
        else if (isCorrupt === true) reject(new StrettoError('CORRUPT', error!))
        else reject(new Error(`the node at ${this.address} could not use ${this.#url} for this one: ${error}`))
      })
      this.#link.send(writeRelayMessage({ ...call, number }, body))
    }).finally(() => {
      this.#calls.delete(number)
      signal.removeEventListener('abort', abort)
    })
  }
}
