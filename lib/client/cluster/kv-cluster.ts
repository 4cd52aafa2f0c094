// `db.cluster` of a key-value client: membership, and compaction of the store's history.
import { parseCount, rejectUnknownOptions } from '../../base/arguments.ts'
import type { KvSessionClient } from '../kv-session-client.ts'
import { checkArgumentsOf } from '../mistakes/ignored-arguments.ts'
import { knownOptions, type WriteOptions } from '../options.ts'
import { storeCommand } from '../store-requests.ts'
import { Cluster } from './cluster.ts'

/** `db.cluster`: the members of the cluster, and the history of its store. */
export class KvCluster extends Cluster {
  readonly #client: KvSessionClient

  /** Called by the client. */
  constructor(session: KvSessionClient) {
    super(session.sendClusterRequest)
    this.#client = session
  }

  /**
   * Removes the history before `revision`. Returns the current revision. Rejects with FUTURE_REVISION if `revision`
   * does not exist yet, and with COMPACTED if it is compacted already.
   *
   * @example
   * await db.cluster.compact(1200)
   */
  compact(revision: number, options: WriteOptions = {}): Promise<{ readonly revision: number }> {
    return this.#client.attempt(() => {
      rejectUnknownOptions(options, knownOptions.write)
      const command = storeCommand({ op: 'compact', revision: parseCount(revision, 'revision', 1) })
      return this.#client.sendWrite(command, options)
    })
  }
}

checkArgumentsOf('db.cluster', KvCluster.prototype, { compact: 2 })
