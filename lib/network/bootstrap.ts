// Bootstrap of a cluster: every node hears from all others in the configured list before any of them votes.
//
// Each node reports to all others which incarnations it has heard from. It is done when it has heard from all nodes,
// and the last report of each was equal to its own. So no two nodes can finish with different memberships, since each
// would have needed a report equal to its own from the other. For that, a node that replaces an incarnation in its view
// must not count reports that were sent before: it opens all links anew. A finished view is frozen, also while the caller
// makes the result durable. A node that is already bootstrapped sends no reports: it sends its membership to the nodes in
// it and refuses all others.
//
// A node that waits for `stretto init` sends no report until `stretto init` or the report of another node reaches it.
import { createHash } from 'node:crypto'
import type { Cancel, Done } from '../base/env.ts'
import { StrettoError } from '../base/errors.ts'
import { writeMembership } from '../protocol/membership.ts'
import {
  type BootstrapStatus,
  type Hello,
  type LinkRefusal,
  type PeerFrame,
  readPeerFrame,
  writePeerFrame
} from '../protocol/peer.ts'
import { type Member, type MemberKey, type Membership, memberKey, type NodeId, nodeIdOf } from '../raft/types.ts'
import { Dialler } from './dialler.ts'
import { Handshake, type Identity } from './handshake.ts'
import type { Link, LinkHandler, Listener, Net } from './net.ts'
import { peerPath } from './peer-transport.ts'

export interface BootstrapOptions extends Pick<Identity, 'env' | 'boot' | 'machine' | 'secret' | 'oldSecret'> {
  readonly net: Net
  /** `host:port` to listen on. */
  readonly listen: string
  readonly id: NodeId
  /** 16 hexadecimal digits, durable before the bootstrap begins. */
  readonly incarnation: string
  /** Addresses of all nodes of the cluster, including this one: the same list on every node. */
  readonly cluster: ReadonlyMap<NodeId, string>
  /** Addresses of further nodes. If one of them belongs to a cluster already, there is none to create. */
  readonly others?: readonly string[]
  /** Called with the function that lets this node take part; without that, it waits until another one does. Absent: it takes part at once. */
  readonly awaitInit?: (begin: () => void) => void
  /** Called with the port as soon as the node listens. */
  readonly listening?: (port: number) => void
  /** Called when the nodes that this one waits for change, or the reasons. */
  readonly progress?: (waiting: readonly AwaitedNode[]) => void
}

export interface AwaitedNode {
  /** Or the address of a further node, or the command that begins the cluster. */
  readonly id: NodeId
  readonly reason: string
}

export interface BootstrappedCluster {
  readonly membership: Membership
  readonly clusterId: string
}

/** Interval at which reports are repeated, in case one was lost. */
const reportEveryMs = 500
const awaitedInit: AwaitedNode = { id: 'stretto init', reason: 'run it once to create the cluster' }
/** A further node that cannot be reached for so long does not run. */
const otherMsMax = 3_000

/** The first 32 hexadecimal digits of the SHA-256 of the bootstrap membership. */
export function clusterIdOf(membership: Membership): string {
  return createHash('sha256').update(writeMembership(membership)).digest('hex').slice(0, 32)
}

export class Bootstrap {
  readonly #options: BootstrapOptions
  readonly #identity: Identity
  readonly #list: BootstrapStatus['list']
  readonly #diallers = new Map<NodeId, Dialler>()
  readonly #links = new Map<Link, MemberKey>()
  readonly #view = new Map<NodeId, string>()
  /** The last report of each other node, as text. */
  readonly #reportedViews = new Map<NodeId, string>()
  readonly #obstacles = new Map<NodeId, string>()
  /** Further nodes that have not answered yet. */
  readonly #unasked: Set<string>
  #listener: Listener | null = null
  #timer: Cancel | null = null
  #done: Done<BootstrappedCluster> | null = null
  #progress = ''
  #takesPart: boolean
  #closed = false

  constructor(options: BootstrapOptions) {
    const { env, id, incarnation, boot, machine, secret, oldSecret = null, cluster, others = [] } = options
    this.#options = options
    this.#unasked = new Set(others)
    this.#takesPart = options.awaitInit === undefined
    this.#identity = { env, self: memberKey(id, incarnation), clusterId: '', boot, machine, secret, oldSecret }
    this.#list = [...cluster].map(([id, address]) => ({ id, address })).toSorted(byId)
    this.#view.set(id, incarnation)
  }

  /**
   * Calls `done` once: with the membership and cluster id, which the caller makes durable before it calls `close` and
   * starts as a member; or with an error, if the cluster was bootstrapped without this node.
   */
  start(done: Done<BootstrappedCluster>): void {
    const { env, net, listen, cluster, id } = this.#options
    this.#done = done
    if (!cluster.has(id)) {
      env.defer(() =>
        this.#finish(
          new StrettoError('BAD_REQUEST', `the cluster list does not name ${id} itself: add this node to it`),
          null
        )
      )
      return
    }
    net.listen(
      listen + peerPath,
      link => this.#accept(link),
      (error, listener) => {
        if (error !== null) return this.#finish(error, null)
        this.#listener = listener
        if (this.#closed) return listener.close(() => {})
        this.#options.listening?.(listener.port)
        this.#options.awaitInit?.(() => this.#takePart())
        this.#dialAll()
        this.#scheduleReports()
        this.#checkProgress()
      }
    )
  }

  close(done: Done): void {
    this.#closed = true
    this.#done = null
    this.#timer?.()
    for (const dialler of this.#diallers.values()) dialler.stop()
    for (const link of this.#links.keys()) link.close()
    if (this.#listener === null) this.#options.env.defer(() => done(null))
    else this.#listener.close(done)
  }

  #takePart(): void {
    if (this.#takesPart) return
    this.#takesPart = true
    for (const link of this.#links.keys()) this.#sendReport(link)
    this.#checkProgress()
  }

  #dialAll(): void {
    for (const { id, address } of this.#list) if (id !== this.#options.id) this.#dial(id, address)
    for (const address of this.#unasked) this.#askOther(address)
  }

  #askOther(address: string): void {
    const { env, net } = this.#options
    const since = env.now()
    const answered = (): void => {
      this.#unasked.delete(address)
      this.#checkProgress()
    }
    const dialler = new Dialler(net, this.#identity, null, [address + peerPath], {
      isWanted: () => this.#unasked.has(address),
      admit: () => null,
      checkProven: () => null,
      proven: (link, { clusterId }) => {
        if (clusterId === '') answered()
        else this.#finish(new StrettoError('BAD_REQUEST', `${address} belongs to a cluster already`), null)
        link.close()
        return { open: () => {}, message: () => {}, closed: () => {} }
      },
      failed: (_, refusal) => {
        if (refusal !== null || env.now() - since >= otherMsMax) answered()
      }
    })
    this.#diallers.set(address, dialler)
    dialler.dial()
  }

  #dial(id: NodeId, address: string): void {
    const dialler = new Dialler(this.#options.net, this.#identity, null, [address + peerPath], {
      isWanted: () => !this.#isLinked(id),
      admit: hello => {
        const is = nodeIdOf(hello.from)
        return is === id ? null : { code: 'other-member', text: `${address} is the address of ${is}, not of ${id}` }
      },
      checkProven: hello => this.#checkOnlyIncarnation(hello),
      proven: (link, hello) => this.#add(link, hello),
      failed: (reason, refusal) => {
        this.#obstacles.set(id, refusal?.text ?? `cannot reach ${address}: ${reason}`)
        this.#checkProgress()
      }
    })
    this.#diallers.set(id, dialler)
    dialler.dial()
  }

  #accept(link: Link): LinkHandler {
    return Handshake.accept(this.#identity, link, {
      admit: hello => this.#admit(hello),
      checkProven: hello => this.#checkOnlyIncarnation(hello),
      proven: (proven, hello) => this.#add(proven, hello),
      failed: () => {}
    })
  }

  #admit(hello: Hello): LinkRefusal | null {
    const { id, cluster } = this.#options
    const from = nodeIdOf(hello.from)
    if (hello.clusterId !== '') return { code: 'not-bootstrapped', text: `${id} is not bootstrapped yet` }
    if (from === id) return { code: 'cluster-differs', text: `two nodes have the id ${id}: give each node its own id` }
    if (!cluster.has(from)) return { code: 'cluster-differs', text: `the cluster list of ${id} does not name ${from}` }
    return null
  }

  /** Two machines with one id would replace each other in the view for ever. After a crash the old link closes soon. */
  #checkOnlyIncarnation({ from }: Hello): LinkRefusal | null {
    const id = nodeIdOf(from)
    for (const linked of this.#links.values()) {
      if (linked === from || nodeIdOf(linked) !== id) continue
      const text = `another node with the id ${id} is connected to ${this.#options.id}: give each node its own id`
      return { code: 'cluster-differs', text }
    }
    return null
  }

  #isLinked(id: NodeId): boolean {
    for (const linked of this.#links.values()) if (nodeIdOf(linked) === id) return true
    return false
  }

  #add(link: Link, hello: Hello): LinkHandler {
    const id = nodeIdOf(hello.from)
    this.#links.set(link, hello.from)
    if (hello.clusterId === '') this.#sendReport(link)
    return {
      open: () => {},
      message: bytes => this.#message(link, hello, bytes),
      closed: by => {
        this.#links.delete(link)
        this.#obstacles.set(id, `lost: ${by.reason}`)
        this.#diallers.get(id)?.dialLater()
        this.#checkProgress()
      }
    }
  }

  #message(link: Link, hello: Hello, bytes: Uint8Array): void {
    const id = nodeIdOf(hello.from)
    let frame: PeerFrame
    try {
      frame = readPeerFrame(bytes)
    } catch (error) {
      if (!(error instanceof StrettoError)) throw error
      return this.#refuse(link, { code: 'bad-frame', text: error.message })
    }
    if (frame.kind === 'report') {
      this.#onReport(link, hello.from, frame.report)
    } else if (frame.kind === 'bootstrapped') {
      this.#adopt(link, frame.membership)
    } else if (frame.kind === 'refusal') {
      if (frame.refusal.code === 'bootstrapped')
        return this.#finish(new StrettoError('BAD_REQUEST', frame.refusal.text), null)
      this.#obstacles.set(id, frame.refusal.text)
      this.#reportedViews.delete(id)
      this.#checkProgress()
    } else {
      this.#refuse(link, { code: 'bad-frame', text: 'unexpected frame during the bootstrap' })
    }
  }

  #onReport(link: Link, from: MemberKey, report: BootstrapStatus): void {
    const id = nodeIdOf(from)
    const difference = differenceOf(this.#options.id, this.#list, id, report.list)
    if (difference !== null) {
      this.#obstacles.set(id, difference)
      this.#reportedViews.delete(id)
      this.#refuse(link, { code: 'cluster-differs', text: difference })
      return this.#checkProgress()
    }
    this.#takePart()
    this.#reportedViews.set(id, JSON.stringify(report.view))
    const incarnation = from.slice(id.length + 1)
    const known = this.#view.get(id)
    const frozen = this.#done === null
    if (!frozen && known !== incarnation) {
      this.#view.set(id, incarnation)
      if (known !== undefined) this.#renewLinks()
      for (const [other, node] of this.#links) if (node !== from || other === link) this.#sendReport(other)
    }
    this.#checkProgress()
  }

  /** Discards the reports of all nodes, also those on their way. Each node sends another one on its new link. */
  #renewLinks(): void {
    this.#reportedViews.clear()
    // An attempt may be so far that the other side has already sent its report.
    for (const dialler of this.#diallers.values()) dialler.stop()
    for (const link of this.#links.keys()) link.close()
    this.#links.clear()
    this.#dialAll()
  }

  #adopt(link: Link, membership: Membership): void {
    const own = membership.members.some(member => member.key === this.#identity.self)
    if (own) return this.#finish(null, { membership, clusterId: clusterIdOf(membership) })
    this.#refuse(link, { code: 'bad-frame', text: 'the membership does not contain its receiver' })
  }

  #refuse(link: Link, refusal: LinkRefusal): void {
    link.send(writePeerFrame({ kind: 'refusal', refusal }))
    link.close()
  }

  #sendReport(link: Link): void {
    if (!this.#takesPart) return
    link.send(writePeerFrame({ kind: 'report', report: { list: this.#list, view: this.#sortedView() } }))
  }

  #scheduleReports(): void {
    this.#timer = this.#options.env.after(reportEveryMs, () => {
      for (const link of this.#links.keys()) this.#sendReport(link)
      this.#scheduleReports()
    })
  }

  #sortedView(): BootstrapStatus['view'] {
    return [...this.#view].map(([id, incarnation]) => ({ id, incarnation })).toSorted(byId)
  }

  /** Finishes if all reports agree; otherwise reports the nodes that are missing. */
  #checkProgress(): void {
    if (this.#done === null) return
    const waiting = this.#takesPart ? this.#awaitedNodes() : [awaitedInit]
    if (waiting.length === 0) return this.#finish(null, this.#buildCluster())
    const progress = JSON.stringify(waiting)
    if (progress === this.#progress) return
    this.#progress = progress
    this.#options.progress?.(waiting)
  }

  #awaitedNodes(): AwaitedNode[] {
    const view = JSON.stringify(this.#sortedView())
    const waiting: AwaitedNode[] = []
    for (const { id } of this.#list) {
      if (id === this.#options.id) continue
      const reason = this.#obstacles.get(id) ?? 'not reached yet'
      if (!this.#reportedViews.has(id)) waiting.push({ id, reason })
      else if (this.#reportedViews.get(id) !== view)
        waiting.push({ id, reason: this.#isLinked(id) ? 'it has not reported the same nodes yet' : reason })
    }
    for (const address of this.#unasked) waiting.push({ id: address, reason: 'it may belong to a cluster already' })
    return waiting
  }

  #buildCluster(): BootstrappedCluster {
    const members: Member[] = this.#list.map(({ id, address }) => {
      const incarnation = this.#view.get(id)!
      return { key: memberKey(id, incarnation), id, incarnation, address }
    })
    const voters = members.map(member => member.key)
    const membership = { voters, outgoing: null, learners: [], members }
    return { membership, clusterId: clusterIdOf(membership) }
  }

  #finish(error: Error | null, cluster: BootstrappedCluster | null): void {
    const done = this.#done
    this.#done = null
    done?.(error, cluster as BootstrappedCluster)
  }
}

function byId(a: { readonly id: NodeId }, b: { readonly id: NodeId }): number {
  return a.id < b.id ? -1 : a.id > b.id ? 1 : 0
}

/** Describes the first difference of two cluster lists; null if they are equal. */
function differenceOf(
  id: NodeId,
  list: BootstrapStatus['list'],
  otherId: NodeId,
  other: BootstrapStatus['list']
): string | null {
  const mine = new Map(list.map(node => [node.id, node.address]))
  const theirs = new Map(other.map(node => [node.id, node.address]))
  for (const node of new Set([...mine.keys(), ...theirs.keys()])) {
    const here = mine.get(node) ?? 'nothing'
    const there = theirs.get(node) ?? 'nothing'
    if (here !== there) return `the cluster lists differ: ${node} is ${here} at ${id} and ${there} at ${otherId}`
  }
  return null
}
