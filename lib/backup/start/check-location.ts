// Checks the location of the backup before an ephemeral node with `--require-prepared-backup` looks for its cluster.
//
// A node with a wrong location must not join. It could never learn from the backup that its cluster has ended, so later
// instances would keep asking it for admission instead of restoring the backup.
//
// An error of the bucket may mean a mistyped name, or an outage:
//
// - A node that names no others waits. Its platform cannot check readiness, so only a start that does not complete
//   stops the deploy. The node could not serve without the bucket anyway.
// - Any other node goes on, because its cluster may need it as a voter during an outage. Its probes keep it from
//   becoming ready.
import { UsageError } from '../../base/errors/usage-error.ts'
import { sleep } from '../../base/process/sleep.ts'
import type { LocationGuard } from '../access/location-guard.ts'
import { requirePrepared } from '../access/prepared-location.ts'
import { type ColdStartParts, retried } from './cold-start.ts'

/** @throws UsageError if only an operator can help, as with a location that is not prepared */
export async function checkLocation(parts: ColdStartParts, guard: LocationGuard, namesOthers: boolean): Promise<void> {
  const { env, store, pace, halt } = parts
  // A call of `waits` would complete the start. The status takes its reason from the probes instead.
  if (!namesOthers)
    return retried({ ...parts, waits: () => {} }, () => guard.requireWrites(store), 'the start waits for the backup')
  await Promise.race([requirePrepared(store), sleep(env, pace.headMs, halt)]).catch((error: unknown) => {
    if (error instanceof UsageError) throw error
  })
}
