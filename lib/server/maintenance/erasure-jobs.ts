// Runs one erasure at a time for the callers of `/erase`, who repeat their request until it reports an outcome.
//
// The same request begins the work and asks for its progress. A caller therefore needs no special case for a node that
// has restarted, and no connection has to stay open for a long time.
import { erasureDueMark, hasMark } from '../../backup/lease/directory-marks.ts'
import type { PrunedBackup } from '../../backup/upload/prune.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import type { NodeId } from '../../raft/types.ts'
import { NodeErasure, type NodeErasureParts } from './erase-node.ts'

/** An outcome that nobody has fetched within this time belongs to a caller that has left. */
const outcomeKeptMs = 30_000

export type ErasureTarget = 'files' | 'backup'

interface ErasureProgress {
  readonly state: 'running' | 'erased' | 'failed'
  readonly percent: number
  /** What the node does or waits for, or why it has failed. It is empty after a success. */
  readonly detail: string
  /** What is left of the continuous backup, after it has been pruned. */
  readonly backup?: PrunedBackup
}

/** The answer of `/erase`. It names the node, because an address may lead to another one than the caller expects. */
export interface ErasureReport extends ErasureProgress {
  readonly id: NodeId
  readonly incarnation: string
}

interface ErasureJob {
  readonly erasure: NodeErasure
  /** Null while the erasure runs. */
  outcome: ErasureProgress | null
  expiresAt: number
}

type ErasureWork = (erasure: NodeErasure) => Promise<Pick<ErasureProgress, 'backup'>>

/** The erasures of one kind in a server process: those of its files, or those of its backup. */
export class ErasureJobs {
  readonly #work: ErasureWork
  #job: ErasureJob | null = null

  constructor(work: ErasureWork) {
    this.#work = work
  }

  /** An outcome is reported only once, so that a later request examines the files again. */
  request(parts: NodeErasureParts): ErasureReport {
    const job = this.#job !== null && isRelevant(this.#job, parts) ? this.#job : begin(parts, this.#work)
    const { erasure, outcome } = job
    const { id, incarnation } = parts.runtime.metadataStore.metadata
    this.#job = outcome === null ? job : null
    return { id, incarnation, ...(outcome ?? { state: 'running', percent: erasure.percent, detail: erasure.activity }) }
  }

  /** Makes up for missed erasures, if the data directory has the mark for that and no other erasure is running. */
  async runMissed(run: Omit<NodeErasureParts, 'revision'>): Promise<void> {
    if (!(await hasMark(run.runtime.directory, erasureDueMark))) return
    const erasure = new NodeErasure({ ...run, revision: 0 })
    if (this.#job?.outcome === null && isRelevant(this.#job, erasure.parts)) return
    const job: ErasureJob = { erasure, outcome: null, expiresAt: Number.POSITIVE_INFINITY }
    // This job never gets an outcome, so a request waits for it, and then begins its own.
    this.#job = job
    await erasure.runMissed().finally(() => {
      if (this.#job === job) this.#job = null
    })
  }
}

/** A request waits for any erasure that runs, but accepts only an outcome that covers its own revision. */
function isRelevant(
  { erasure, outcome, expiresAt }: ErasureJob,
  { env, runtime, revision }: NodeErasureParts
): boolean {
  if (erasure.parts.runtime !== runtime || env.now() > expiresAt) return false
  if (outcome === null || erasure.parts.revision === revision) return true
  return outcome.state === 'erased' && erasure.parts.revision > revision
}

function begin(parts: NodeErasureParts, work: ErasureWork): ErasureJob {
  const erasure = new NodeErasure(parts)
  const job: ErasureJob = { erasure, outcome: null, expiresAt: Number.POSITIVE_INFINITY }
  const end = (outcome: ErasureProgress): void => {
    job.outcome = outcome
    job.expiresAt = parts.env.now() + outcomeKeptMs
  }
  work(erasure).then(
    result => end({ state: 'erased', percent: 100, detail: '', ...result }),
    (error: unknown) => end({ state: 'failed', percent: erasure.percent, detail: errorText(error) })
  )
  return job
}
