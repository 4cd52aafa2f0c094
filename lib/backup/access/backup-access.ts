// Finds out whether this node can use the continuous backup with its own credentials, key and location.
//
// A probe tries each kind of request that a leader needs. It lists the records that say which cluster owns the backup,
// decrypts the head (the object that the owner rewrites as its heartbeat), and creates and replaces a small object.
//
// A node probes when it has entered a cluster, when one of its requests fails or is slow, and when its leader asks it
// to. It retries a failed probe until one succeeds. There are no periodic probes, so a healthy cluster pays for none.
import type { Env } from '../../base/env.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { sleep } from '../../base/process/sleep.ts'
import type { AccessReading } from '../../node/backup/backup-view.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { type Claimant, machineRefusal, secretRefusal } from '../lease/claim-refusal.ts'
import { refusalOfLocation } from '../lease/directory-marks.ts'
import { findGenerationOf, readBackupHead, readLineageEnd, unlessCorrupt } from '../objects/lineage.ts'
import { probeName } from '../objects/object-names.ts'
import { forwardingStore } from '../stores/forwarding-store.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { tryWrites } from './trial-writes.ts'

interface BackupAccessParts {
  readonly env: Env
  /** Uses the credentials and keys of this node. */
  readonly store: ObjectStore
  readonly options: Claimant
  /** Null while the node restarts, and before it has a cluster. */
  readonly runtime: () => NodeRuntime | null
  /** Called after each probe. */
  readonly probed: () => void
  /** Ends the probes. */
  readonly signal: AbortSignal
}

export type ProbeOutcome =
  | { readonly kind: 'able'; readonly isEmpty: boolean }
  /** `cut-off`: the store refuses this node, or does not answer it. `misplaced`: it is not the store of its cluster. */
  | { readonly kind: 'cut-off' | 'misplaced'; readonly problem: string }

/** A probe fails if one of its requests takes longer. A store that is so slow cannot keep a lease either. */
const answerMsMax = 6_000
/** A request that takes longer causes a probe. */
const lateMs = 4_000
/** The pause between two probes. They write the same object, which some services allow only once a second. */
const pauseMs = 1_000
/** A bucket charges for refused requests too, so the pause grows once the probes have failed for a minute. */
const longFault = { afterMs: 60_000, pauseMs: 4_000 }
/** After a longer gap, a probe starts a new series, because the access may have changed unnoticed in between. */
const gapMsMax = 5_000

/**
 * Returns the reading after a probe that ran from `begunAt` until `now`. A reading describes a series of probes with
 * the same result, so that the leader can tell for how long a node has had, or has not had, access.
 */
export function readingAfter(
  earlier: (AccessReading & { readonly endedAt: number }) | null,
  problem: string | null,
  begunAt: number,
  now: number
): AccessReading & { readonly endedAt: number } {
  const continues =
    earlier !== null && (earlier.problem === null) === (problem === null) && begunAt - earlier.endedAt <= gapMsMax
  return { problem, from: continues ? earlier.from : now, to: begunAt, endedAt: now }
}

/** Runs the probes of one process, one at a time, and keeps their result. */
export class BackupAccess {
  /** Null before the first probe. */
  reading: ReturnType<typeof readingAfter> | null = null
  outcome: ProbeOutcome | null = null
  readonly #parts: BackupAccessParts
  readonly #store: ObjectStore
  readonly #name: string
  #probing: Promise<void> | null = null

  constructor(parts: BackupAccessParts) {
    const { env, store } = parts
    this.#parts = parts
    this.#name = probeName(env.random(0x1_0000_0000))
    this.#store = forwardingStore(store.url, call => {
      const answered = new AbortController()
      const silence = sleep(env, answerMsMax, answered.signal).then(() =>
        Promise.reject(new Error(`${store.url} has not answered within ${answerMsMax / 1_000} s`))
      )
      return Promise.race([call(store), silence]).finally(() => answered.abort())
    })
  }

  /** Starts a probe unless one is already scheduled or running, and resolves when it has ended. Never rejects. */
  probe(): Promise<void> {
    return (this.#probing ??= this.#probeAfterPause())
  }

  /** Wraps the store, so that each call that fails or is slow starts a probe. */
  watch(store: ObjectStore, signal: AbortSignal): ObjectStore {
    // A call that was aborted says nothing about the store.
    const doubt = (): void => void (signal.aborted || this.probe())
    return forwardingStore(store.url, call => {
      const cancel = this.#parts.env.after(lateMs, doubt)
      const answer = call(store).finally(cancel)
      answer.catch(doubt)
      return answer
    })
  }

  async #probeAfterPause(): Promise<void> {
    const { env, signal, probed } = this.#parts
    const { problem = null, from = 0, endedAt = Number.NEGATIVE_INFINITY } = this.reading ?? {}
    const dueAt = endedAt + (problem !== null && endedAt - from > longFault.afterMs ? longFault.pauseMs : pauseMs)
    await sleep(env, Math.max(0, dueAt - env.now()), signal).catch(() => {})
    if (signal.aborted) return
    const begunAt = env.now()
    const outcome = await this.#test().catch(
      (error: unknown) => ({ kind: 'cut-off', problem: errorText(error) }) as const
    )
    if (signal.aborted) return
    this.outcome = outcome
    this.reading = readingAfter(this.reading, outcome.kind === 'able' ? null : outcome.problem, begunAt, env.now())
    this.#probing = null
    if (outcome.kind !== 'able') void this.probe()
    probed()
  }

  async #test(): Promise<ProbeOutcome> {
    const { options } = this.#parts
    const store = this.#store
    const end = await readLineageEnd(store)
    const owner = end.at(-1)
    // A corrupt head is no fault of this node's access, and the leader will overwrite it.
    const head = (owner && (await unlessCorrupt(readBackupHead(store, owner)))) ?? null
    const runtime = this.#parts.runtime()
    if (runtime === null) {
      const problem =
        owner === undefined
          ? null
          : (machineRefusal(store.url, owner, head, options) ?? secretRefusal(store.url, owner, head, options))
      if (problem !== null) return { kind: 'misplaced', problem }
    } else if ((await findGenerationOf(store, end, runtime.metadataStore.metadata.clusterId!)) === null) {
      const problem = await refusalOfLocation(store, runtime, owner, options)
      if (problem !== null) return { kind: 'misplaced', problem }
    }
    await tryWrites(store, this.#name)
    return { kind: 'able', isEmpty: owner === undefined }
  }
}
