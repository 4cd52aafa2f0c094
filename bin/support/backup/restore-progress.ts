// Shows how far a long restore has come, on standard error.
import type { RestoreProgress } from '../../../lib/backup/restore/restore-cluster.ts'

const lineEveryMs = 3_000

/** A restore that ends within a few seconds prints nothing. */
export function restoreProgress(): RestoreProgress {
  let printedAt = performance.now()
  return share => {
    if (performance.now() - printedAt < lineEveryMs) return
    printedAt = performance.now()
    process.stderr.write(`${Math.floor(share * 100)} % of the backup read\n`)
  }
}
