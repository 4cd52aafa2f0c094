// The continuous backup's interface to a node. In the other direction, the node consults the backup through its gate.
import type { NodeId } from '../../raft/types.ts'
import type { NodeComponents } from '../components.ts'

/** Reports how the backup affects a node, and wakes the node when it may commit again. */
export class BackupFacade {
  readonly #components: NodeComponents

  constructor(components: NodeComponents) {
    this.#components = components
  }

  /** The machine version that a release needs to apply what this node uploads from now on. */
  get requiredVersion(): number {
    return this.#components.upgrade.versionToName
  }

  /** False while the backup forbids this node to commit and to confirm reads. */
  get mayCommit(): boolean {
    return this.#components.gate.commitLimit !== null
  }

  /** Why the backup keeps the leader from serving; null if it does not, or if that is unknown. */
  get obstacle(): string | null {
    return this.#components.gate.health.obstacle
  }

  /** See `BackupHealth.leaderWithoutBackup`. */
  get leaderWithoutBackup(): NodeId | null {
    return this.#components.gate.health.leaderWithoutBackup
  }

  /** See `AgreedClock.isDisputed`. */
  get isTimeDisputed(): boolean | null {
    return this.#components.agreedClock.isDisputed
  }

  /** Call it when the backup may allow more commits than before. */
  resumeCommits(): void {
    this.#components.gate.resume()
  }
}
