// Turns the data directory of a member whose cluster has ended into that of a new node.
import { toPromise } from '../../base/process/to-promise.ts'
import { logOrigin } from '../../raft/types.ts'
import { isStateDirectoryName } from '../../storage/log/base-record.ts'
import { baseKey, blockBound, blocksEnd, summaryKey } from '../../storage/log/block-index.ts'
import type { Directory } from '../../storage/log/directory.ts'
import { type Level, synced } from '../../storage/log/leveldb.ts'
import type { MetadataStore } from '../../storage/log/metadata/metadata-store.ts'

/** The keys of an old log do not fit into memory together. */
const keysPerBatch = 16_384

/** The metadata goes last: until then it names the old cluster, so the next start repeats an interrupted attempt. */
export async function eraseMember(
  directory: Directory,
  level: Level,
  metadata: MetadataStore,
  incarnation: string
): Promise<void> {
  // The base record goes first, so that nobody takes a partly erased log for a whole one.
  let keys = [baseKey(), summaryKey()]
  for (let gte = blockBound(0); keys.length > 0; gte = keys.at(-1) ?? gte) {
    await level.batch(
      keys.map(key => ({ type: 'del', key }) as const),
      synced
    )
    keys = await level.keys({ gte, lt: blocksEnd(), limit: keysPerBatch, fillCache: false }).all()
  }
  const names = await toPromise<readonly string[]>(done => directory.list(done))
  for (const name of names.filter(isStateDirectoryName)) await toPromise(done => directory.remove(name, done))
  const hardState = { term: 0, vote: null }
  await toPromise(done =>
    metadata.save(
      { incarnation, clusterId: null, hardState, acknowledged: { ...logOrigin, chain: 0 }, peerStarts: [] },
      done
    )
  )
}
