// A plain backup gets a key, and then another one. Clusters without the key, and forged objects, never give a restore
// that lacks a write.
import { BackupHistory } from '../../../helpers/sim/backups/backup-history.ts'
import { playEpisodes } from '../../../helpers/sim/backups/episodes.ts'

export async function scenario(): Promise<void> {
  const history = new BackupHistory(1, { machine: 'key-value', nodes: 3, keepMs: 3_600_000, faultChance: 0.1 })
  await playEpisodes(history, ['changeOfKey', 'plainHead', 'wrongKey', 'changeOfKey', 'alteredObject'])
}
