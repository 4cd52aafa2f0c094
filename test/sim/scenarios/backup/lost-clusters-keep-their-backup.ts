// Clusters are lost, restored and recovered on an unreliable bucket. `npm run restores` plays the
// same episodes at random.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { BackupHistory, type HistoryOptions, invariant } from '../../../helpers/sim/backups/backup-history.ts'
import { type Episode, playEpisodes } from '../../../helpers/sim/backups/episodes.ts'

const usual: HistoryOptions = { machine: 'key-value', nodes: 1, keepMs: 3_600_000, faultChance: 0.1 }

const runs: readonly (readonly [Partial<HistoryOptions>, readonly Episode[]])[] = [
  [{ faultChance: 0.3 }, ['secondLoss', 'secondLoss', 'loss']],
  [{}, ['staging', 'diskSnapshot', 'emptiedBucketOfIdleCluster', 'lossDuringFullBackup']],
  [{}, ['loss', 'restoreOfAMoment', 'restoreOfAMoment', 'recovery', 'restart', 'trialRestore']],
  [{ machine: 'application' }, ['electionAfterFullBackup', 'lossOfAnObject', 'lossOfAnObject', 'outage']],
  [{ nodes: 3 }, ['stopLeaderLast', 'interruptedRestore']],
  [{ keepMs: 4_000 }, ['fullBucket', 'loss', 'cutListings']],
  [{}, ['restoreByOneNode', 'lossOfTheRestoringNode', 'lossBeforeTheSnapshot']],
  [{ machine: 'application' }, ['lossAfterTheSnapshot', 'lossAfterTheSnapshot', 'lossAfterTheSnapshot']],
  [{}, ['loss', 'restoreOfTheOldestCluster']]
]

export async function scenario(): Promise<void> {
  for (const [at, [options, episodes]] of runs.entries()) {
    const history = new BackupHistory(at + 1, { ...usual, ...options })
    await playEpisodes(history, episodes)
    check(
      history.momentsChecked > 0 || history.options.keepMs < usual.keepMs,
      invariant,
      () => 'every moment was refused'
    )
  }
}
