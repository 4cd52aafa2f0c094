// Upgrades the machine version: the leader proposes a version once every voter supports it.
//
// The version is a record of the log, so all replicas change the rules at the same record. The leader proposes it only
// while every voter is connected and has announced support for it: with a version that only a quorum supports, too few
// nodes could continue after one of those fails. An operator who cannot wait for a voter can force the upgrade. A node
// that reads a version which it does not support (an older release, installed again later) stops applying, warns, and
// continues to vote and to store the log.

import { StrettoError } from '../../base/errors.ts'
import type { PeerInfo } from '../../network/transport.ts'
import { hasQuorum } from '../../raft/membership.ts'
import { type MemberKey, type Membership, nodeIdOf, type Term } from '../../raft/types.ts'
import { type ReplicatedMachine, unsupportedVersionError } from '../../state/replicated-machine.ts'
import { versionRecord } from '../../state/system-records.ts'
import type { NodeContext } from '../node-run.ts'

interface VersionUpgradeParts extends Pick<NodeContext, 'raft' | 'warn'> {
  readonly machine: Pick<ReplicatedMachine, 'applied' | 'version' | 'versionMax' | 'unsupportedVersion'>
  /** This node stops applying: waiting reads fail with this error. */
  readonly halted: (refusal: StrettoError) => void
}

type Versions = PeerInfo['machine']

interface RequestedVersion {
  readonly term: Term
  readonly version: number
}

/** Tracks the machine versions that the members support, and produces the record that raises the active one. */
export class VersionUpgrade {
  readonly #parts: VersionUpgradeParts
  /** Supported versions of the members that are connected. */
  readonly #peerVersions = new Map<MemberKey, Versions>()
  /** The last version that this node has proposed as leader, and in which term. */
  #proposed: RequestedVersion = { term: 0, version: 0 }
  /** The version that an operator has forced, and in which term. */
  #forced: RequestedVersion = { term: 0, version: 0 }
  #refusal: StrettoError | null = null

  constructor(parts: VersionUpgradeParts) {
    this.#parts = parts
  }

  onPeerConnected(peer: MemberKey, versions: Versions): void {
    this.#peerVersions.set(peer, versions)
  }

  /** A peer may reconnect with another program. */
  onPeerDisconnected(peer: MemberKey): void {
    this.#peerVersions.delete(peer)
  }

  /** The peer is connected, and its program supports the active version. */
  supportsVersion(peer: MemberKey): boolean {
    return covers(this.#peerVersions.get(peer), this.#parts.machine.version)
  }

  get inForce(): number {
    return this.#parts.machine.version
  }

  /** The highest version that a member supports; null if it is not connected. */
  highestVersionOf(member: MemberKey): number | null {
    const { raft, machine } = this.#parts
    return member === raft.status.self ? machine.versionMax : (this.#peerVersions.get(member)?.[1] ?? null)
  }

  /** Returns an error if the voters of `target` could not continue alone, because a majority may be unable to lead. */
  faultOf(target: Membership): StrettoError | null {
    const { membership, self } = this.#parts.raft.status
    const isUnable = (key: MemberKey): boolean =>
      key !== self && this.#peerVersions.has(key) && !this.supportsVersion(key)
    const { voters } = target
    const isSame = voters.length === membership.voters.length && voters.every(key => membership.voters.includes(key))
    if (isSame || !hasQuorum(target, isUnable)) return null
    const text = `the remaining voters cannot run machine version ${this.inForce}`
    return new StrettoError(
      'CONDITION_FAILED',
      `${text}: upgrade ${voters.filter(isUnable).map(nodeIdOf).join(', ')} first`
    )
  }

  /**
   * Makes this leader propose the highest version that a quorum of the voters supports. The other voters only vote and
   * store the log until they run a release that supports it. Returns the version; null if it is already active.
   */
  force(): number | null {
    const { raft, machine } = this.#parts
    const { membership, self, term } = raft.status
    for (let version = machine.versionMax; version > machine.version; version--) {
      const canRun = (key: MemberKey): boolean => key === self || covers(this.#peerVersions.get(key), version)
      if (!hasQuorum(membership, canRun)) continue
      this.#forced = { term, version }
      return version
    }
    return null
  }

  /** The error for all reads; null while this node supports the version that the log requires. */
  get refusal(): StrettoError | null {
    return this.#refusal
  }

  /**
   * Checks that this release supports the version that the log requires.
   * If not, it informs the core and the operator once.
   */
  haltIfUnsupported(now: number): void {
    const { raft, machine, warn, halted } = this.#parts
    const { unsupportedVersion } = machine
    if (unsupportedVersion === null || this.#refusal !== null) return
    this.#refusal = unsupportedVersionError(unsupportedVersion)
    raft.step({ kind: 'version-unsupported' }, now)
    halted(this.#refusal)
    warn(
      `machine version ${unsupportedVersion} is required, but this node supports only up to ${machine.versionMax}: it no longer applies entries`
    )
  }

  /** The record that the leader must propose now; null for none. */
  recordToPropose(): Uint8Array | null {
    const { raft, machine } = this.#parts
    const { status } = raft
    if (machine.versionMax <= machine.version || status.role !== 'leader' || !status.acceptsProposals) return null
    // Once a record of its own term is applied, so are the version records of earlier leaders.
    if (machine.applied.term !== status.term) return null
    if (this.#proposed.term === status.term && this.#proposed.version > machine.version) return null
    if (this.#changing) return null
    const forced = this.#forced.term === status.term ? this.#forced.version : 0
    const version = Math.max(this.#highestCommonVersion(), forced)
    if (version <= machine.version) return null
    this.#proposed = { term: status.term, version }
    return versionRecord(version)
  }

  /**
   * During a membership change: the versions of new voters are not known yet, and those of leaving voters do not
   * matter.
   */
  get #changing(): boolean {
    const { raft } = this.#parts
    const { membership, membershipToPropose, commit } = raft.status
    return membership.outgoing !== null || membershipToPropose !== null || raft.membershipAt(commit) !== membership
  }

  /** The highest version that this node and all voters support; 0 if there is none or a voter is not connected. */
  #highestCommonVersion(): number {
    const { raft, machine } = this.#parts
    const { membership, self } = raft.status
    let [lowest, highest] = [0, machine.versionMax]
    for (const voter of membership.voters) {
      if (voter === self) continue
      const offer = this.#peerVersions.get(voter)
      if (offer === undefined) return 0
      lowest = Math.max(lowest, offer[0])
      highest = Math.min(highest, offer[1])
    }
    return lowest <= highest ? highest : 0
  }
}

function covers(offer: Versions | undefined, version: number): boolean {
  return offer !== undefined && offer[0] <= version && version <= offer[1]
}
