// Keeps a process from using a location in which it would do harm. All its own requests pass through here, so the other
// parts of the backup treat such a location like a bucket that refuses them.
//
// - With `--require-prepared-backup`, every call fails until the process has found the location prepared. It remembers
//   that, so a running cluster fills an emptied bucket again.
// - A new cluster claims a generation only after its trial writes have succeeded. A claim that it could not confirm
//   would make the instances with working credentials wait for a takeover.
import type { Env } from '../../base/env.ts'
import { ownerDirectory, ownerName, probeName } from '../objects/object-names.ts'
import { forwardingStore } from '../stores/forwarding-store.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { requirePrepared } from './prepared-location.ts'
import { tryWrites } from './trial-writes.ts'

interface LocationGuardParts {
  readonly env: Pick<Env, 'random'>
  readonly requiresPrepared: boolean
  readonly hasCluster: () => boolean
}

/** Remembers what one process has verified about the location of its backup. */
export class LocationGuard {
  readonly #parts: LocationGuardParts
  #trialName: string | null = null
  #wasPrepared = false
  #couldWrite = false

  constructor(parts: LocationGuardParts) {
    this.#parts = parts
  }

  protect(store: ObjectStore): ObjectStore {
    const { requiresPrepared, hasCluster } = this.#parts
    const guarded = forwardingStore(store.url, async call => {
      if (requiresPrepared && !this.#wasPrepared) {
        await requirePrepared(store)
        this.#wasPrepared = true
      }
      return call(store)
    })
    const create: ObjectStore['create'] = async (name, bytes) => {
      if (name.startsWith(`${ownerDirectory}/`) && !hasCluster()) {
        await this.requireWrites(guarded)
        // The first generation begins empty. The backup that this process has seen may have been removed since.
        if (requiresPrepared && name === ownerName(1)) await requirePrepared(store)
      }
      return guarded.create(name, bytes)
    }
    return { ...guarded, create }
  }

  /** Makes the trial writes, unless they have succeeded before. */
  async requireWrites(store: ObjectStore): Promise<void> {
    if (this.#couldWrite) return
    this.#trialName ??= probeName(this.#parts.env.random(0x1_0000_0000))
    await tryWrites(store, this.#trialName)
    this.#couldWrite = true
  }
}
