// Compares the saved states of machines in memory, whose results do not show what a command has changed.
//
// At the first hash record of each interval of cluster time, every member hashes what its machine would save. It sends
// this digest to the others, and soon compares those that it has received. Nothing of that enters the log.
//
// A difference is reported, and replaces no state: the cause is in the application, and would make the new state differ
// again. A `load` may change a state without being wrong, as by filling in a default. So such a state is left out until
// all members have had the same digest again.
import { readU32, readU64, writeU32, writeU64 } from '../../base/bytes.ts'
import type { Cancel } from '../../base/env.ts'
import { votersOf } from '../../raft/membership.ts'
import { type Index, type MemberKey, nodeIdOf } from '../../raft/types.ts'
import { compareHashes, type StateHashVote } from '../../state/divergence.ts'
import type { Conflict } from '../../state/state-hash.ts'
import type { VersionUpgrade } from '../health/version-upgrade.ts'
import type { NodeContext } from '../node-run.ts'
import { differenceText } from '../status.ts'
import { routine } from '../warning.ts'

interface SavedStateComparisonParts
  extends Pick<NodeContext, 'env' | 'raft' | 'machine' | 'transport' | 'clusterTime' | 'limits' | 'warn'> {
  readonly upgrade: Pick<VersionUpgrade, 'supportsVersion'>
}

/** On the wire: u64 index, u8 1 if `load` has changed the state, and u32 digest unless that is null. */
interface DigestReport {
  readonly index: Index
  readonly isChangedByLoad: boolean
  /** Null if the state is not hashed. */
  readonly digest: number | null
}

/** The part of an interval for which a member waits for the digests of the others. */
const waitShare = 0.2
const causeText =
  'although the results are the same: `apply` or `save` is not deterministic, or a rule was changed without a check of the machine version'
const changedText =
  '`load` has changed the saved state of this node, so it is not compared until all members have the same state again'

/** One member's part in the comparison of saved states. */
export class SavedStateComparison {
  /** The members whose states were found to differ. Each stays until it takes part in a comparison again. */
  readonly differing = new Set<MemberKey>()
  /** Null unless the states have differed without a majority. */
  conflict: Conflict | null = null
  readonly #parts: SavedStateComparisonParts
  readonly #reports = new Map<MemberKey, DigestReport>()
  #timer: Cancel | null = null
  #interval = -1
  #hasExecuted = false
  #hasCompared = false
  #warning: string | null = null

  constructor(parts: SavedStateComparisonParts) {
    this.#parts = parts
  }

  /** What this run has executed is still to be compared. */
  get isPending(): boolean {
    return this.#isEnabled && !this.#hasCompared
  }

  /** This member has sent its digest, and waits for those of the others. */
  get isWaiting(): boolean {
    return this.#timer !== null
  }

  stop(): void {
    this.#timer?.()
  }

  /** Nodes of 0.14.0 do not know these reports, and may be members until the switch. */
  get #isEnabled(): boolean {
    const { machine, raft } = this.#parts
    return machine.inner.digest !== undefined && machine.isSwitched && raft.status.membership.members.length > 1
  }

  /** Call it while the state is that of the hash record at `index`, whose timestamp is `time`. */
  onHashRecord(index: Index, time: number): void {
    const { env, raft, machine, transport, clusterTime, limits, upgrade } = this.#parts
    const previous = this.#interval
    this.#interval = Math.floor(time / limits.hashAfterMs)
    this.#hasExecuted ||= machine.hash.records > 0
    const isReplay = clusterTime.time - time > limits.hashAfterMs
    if (!this.#isEnabled || this.#interval === previous || isReplay) return
    const digest = machine.isFlushLong ? null : machine.inner.digest!()
    const own = { index, isChangedByLoad: machine.isChangedByLoad, digest }
    const { self, membership } = raft.status
    for (const { key } of membership.members)
      if (key !== self && upgrade.supportsVersion(key))
        transport.ask(key, { topic: 'digest', bytes: encode(own) }, () => {})
    const coversRun = this.#hasExecuted
    const { version } = machine
    this.#timer?.()
    this.#timer = env.after(waitShare * limits.hashAfterMs, () => this.#compare(own, coversRun, version))
  }

  onPeerReport(from: MemberKey, bytes: Uint8Array): void {
    if (bytes.length < 9) return
    const digest = bytes.length < 13 ? null : readU32(bytes, 9)
    this.#reports.set(from, { index: readU64(bytes, 0), isChangedByLoad: bytes[8] === 1, digest })
  }

  #compare(own: DigestReport, coversRun: boolean, version: number): void {
    const { raft, machine } = this.#parts
    const { self, membership } = raft.status
    const { index } = own
    const reports = new Map([...this.#reports].filter(([, report]) => report.index === index)).set(self, own)
    for (const [key, report] of this.#reports) if (report.index <= index) this.#reports.delete(key)
    this.#timer = null
    // After its start, a member does not know at which record the interval has begun, and may hash alone.
    if (reports.size < 2) return
    this.#hasCompared ||= coversRun
    const votes = [...reports].flatMap(([from, { digest, isChangedByLoad }]): StateHashVote[] =>
      digest === null || isChangedByLoad ? [] : [{ from, value: digest }]
    )
    // A learner that has not run `load` would otherwise be outvoted by the voters that have.
    const witnesses = [...votersOf(membership), ...votes.map(({ from }) => from)]
    const isUnanimous = own.digest !== null && witnesses.every(key => reports.get(key)?.digest === own.digest)
    // Agreement in the form of an earlier version says nothing about the active one.
    if (isUnanimous && version === machine.version) machine.isChangedByLoad = false
    const { majority, differing } = compareHashes({ resets: false, comparedIndex: index, voters: votes.length, votes })
    for (const key of reports.keys()) this.differing.delete(key)
    for (const key of differing) this.differing.add(key)
    const ownVote = votes.find(({ from }) => from === self)?.value ?? null
    this.conflict = majority === null && differing.length > 0 ? { index, votes, own: ownVote } : null
    this.#warn(differing, own.digest !== null && machine.isChangedByLoad)
  }

  #warn(differing: readonly MemberKey[], isLeftOut: boolean): void {
    const difference = differing.length > 0 && `${differenceText(differing.map(nodeIdOf).toSorted())} ${causeText}`
    const warning = difference || (isLeftOut ? changedText : null)
    if (warning !== null && warning !== this.#warning) this.#parts.warn(warning, difference ? undefined : routine)
    this.#warning = warning
  }
}

function encode({ index, isChangedByLoad, digest }: DigestReport): Uint8Array {
  const bytes = new Uint8Array(digest === null ? 9 : 13)
  writeU64(bytes, 0, index)
  bytes[8] = Number(isChangedByLoad)
  if (digest !== null) writeU32(bytes, 9, digest)
  return bytes
}
