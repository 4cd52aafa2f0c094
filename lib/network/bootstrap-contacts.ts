// The addresses that a node without a cluster asks, and what each has answered. Each address is dialled again and
// again, because silence says nothing about the node behind it.
//
// An address stays here after the options or DNS have ceased to name it, for as long as it answers: its node may be
// creating a cluster. An address at which a cluster has answered stays until a node without a cluster answers there.
import type { Hello, LinkRefusal } from '../protocol/peer.ts'
import type { FoundCluster } from './bootstrap-plan.ts'
import { Dialler } from './dialler.ts'
import type { Identity } from './handshake.ts'
import type { Link, LinkHandler, Net } from './net.ts'
import { peerPath } from './peer-transport.ts'

/**
 * An address that has been silent for this time may be given up: automatically if nothing names it any more, otherwise
 * by `stretto init`. A node that starts, or that changes from the bootstrap to its first run, is silent for less.
 */
export const goneAfterMs = 5_000

/** Members are busy when many nodes join, and their answer seldom changes. */
const askMemberEveryMs = 3_000

export interface Contact {
  readonly address: string
  /** The options or DNS name this address. */
  isNamed: boolean
  /** The link that this node has dialled; null while there is none. */
  link: Link | null
  /** Since when no node has answered here; null while one does. */
  silentSince: number | null
  /**
   * The last attempt was refused by a node, for example for its secret. That is no answer, but the node is not gone.
   */
  isRefused: boolean
  /** The last attempt has found no process at the port. */
  isPortClosed: boolean
  /** Why the last attempt has failed; null before the first failure, and after an answer. */
  fault: string | null
  /** The cluster that has answered here last; null if the last answer named none. */
  clusterId: string | null
  /** The node has reported that it belongs to no cluster, and that it creates none without the asking node. */
  consents: boolean
  /** The node that has answered here last never votes. */
  staysLearner: boolean
}

interface ContactsOwner {
  admit(hello: Hello, contact: Contact): LinkRefusal | null
  checkProven(hello: Hello): LinkRefusal | null
  proven(link: Link, hello: Hello, contact: Contact): LinkHandler
  changed(): void
}

/** The other nodes that a bootstrap asks, and their latest answers. */
export class Contacts {
  readonly #net: Net
  readonly #identity: Identity
  readonly #owner: ContactsOwner
  readonly #entries = new Map<string, { readonly contact: Contact; dialler: Dialler }>()

  constructor(net: Net, identity: Identity, owner: ContactsOwner) {
    this.#net = net
    this.#identity = identity
    this.#owner = owner
  }

  get all(): Contact[] {
    return [...this.#entries.values()].map(({ contact }) => contact)
  }

  at(address: string): Contact | undefined {
    return this.#entries.get(address)?.contact
  }

  /** These are the named addresses from now on. */
  name(addresses: readonly string[]): void {
    for (const address of addresses) this.add(address)
    for (const contact of this.all) contact.isNamed = addresses.includes(contact.address)
  }

  add(address: string): void {
    if (this.#entries.has(address)) return
    const silentSince = this.#identity.env.now()
    const contact = {
      address,
      isNamed: false,
      link: null,
      silentSince,
      isRefused: false,
      isPortClosed: false,
      fault: null,
      clusterId: null,
      consents: false,
      staysLearner: false
    }
    this.#entries.set(address, { contact, dialler: this.#dial(contact) })
  }

  /** Discards all consent, including any in flight, and dials again. The owner closes the links. */
  renew(): void {
    for (const entry of this.#entries.values()) {
      entry.dialler.stop()
      entry.contact.link = null
      entry.contact.consents = false
      entry.dialler = this.#dial(entry.contact)
    }
  }

  stop(): void {
    for (const { dialler } of this.#entries.values()) dialler.stop()
  }

  #dial(contact: Contact): Dialler {
    const owner = this.#owner
    const isCurrent = (): boolean => this.#entries.get(contact.address)?.dialler === dialler
    const dialler: Dialler = new Dialler(this.#net, this.#identity, null, [contact.address + peerPath], {
      isWanted: () => contact.link === null,
      admit: hello => owner.admit(hello, contact),
      checkProven: hello => owner.checkProven(hello),
      proven: (link, hello) => {
        contact.link = link
        contact.staysLearner = hello.staysLearner === true
        const handler = owner.proven(link, hello, contact)
        const closed: LinkHandler['closed'] = by => {
          if (contact.link === link) contact.link = null
          handler.closed(by)
          dialler.dialLater(contact.clusterId === null ? 0 : askMemberEveryMs)
        }
        return { ...handler, closed }
      },
      failed: (reason, refusal, isPortClosed) => {
        if (!isCurrent()) return
        contact.fault = refusal?.text ?? `cannot reach ${contact.address}: ${reason}`
        contact.isPortClosed = isPortClosed
        contact.silentSince ??= this.#identity.env.now()
        // `refused` is also the code for another program at the port.
        contact.isRefused = refusal !== null && refusal.code !== 'refused'
        const isGone = this.#identity.env.now() - contact.silentSince >= goneAfterMs
        if (isGone && !contact.isNamed && contact.clusterId === null) {
          dialler.stop()
          this.#entries.delete(contact.address)
        }
        owner.changed()
      }
    })
    dialler.dial()
    return dialler
  }
}

/** The clusters that answer now. */
export function clustersAt(contacts: readonly Contact[]): FoundCluster[] {
  const found = new Map<string, string[]>()
  for (const { address, clusterId, silentSince } of contacts) {
    if (clusterId !== null && silentSince === null) found.set(clusterId, [...(found.get(clusterId) ?? []), address])
  }
  return [...found].map(([clusterId, addresses]) => ({ clusterId, addresses }))
}
