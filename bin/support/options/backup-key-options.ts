// The keys of the commands that write or read backups. A key is never an argument.
import type { Command } from 'commander'
import { readBackupKeyFile, readBackupKeyValue } from '../../../lib/options/backup-keys.ts'
import { type BackupKeys, noBackupKeys } from '../../../lib/storage/backup/encryption.ts'

export interface BackupKeyOptions {
  readonly backupKeyFile?: string
}

export function addBackupKeyOption(command: Command): void {
  command.option('--backup-key-file <file>', 'file with the keys of an encrypted backup; or set STRETTO_BACKUP_KEY')
}

/** @throws UsageError */
export function backupKeysOf({ backupKeyFile }: BackupKeyOptions): BackupKeys {
  const { STRETTO_BACKUP_KEY: value = '' } = process.env
  if (backupKeyFile !== undefined) return readBackupKeyFile(backupKeyFile)
  return value === '' ? noBackupKeys : readBackupKeyValue('STRETTO_BACKUP_KEY', value)
}
