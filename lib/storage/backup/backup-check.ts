// Checks that a backup is complete and unaltered: a file on disk, or one that was chosen in a browser.

import { readU32 } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import { corruptError } from '../log/errors.ts'
import {
  type BackupHeader,
  backupHeaderLength,
  backupPrefixBytes,
  backupTrailerBytes,
  readBackupHeader
} from './backup-format.ts'

const pieceBytes = 1_048_576

export interface BackupSource {
  readonly size: number
  /** Reads the bytes in [from, to). */
  read(from: number, to: number): Promise<Uint8Array>
}

export interface CheckedBackup {
  readonly header: BackupHeader
  /** Where the snapshot begins. */
  readonly headerBytes: number
}

/**
 * Reads the whole backup once, and passes each piece to `onPiece`.
 * @throws StrettoError CORRUPT if it is truncated or altered, BAD_REQUEST if a newer release has written it
 */
export async function checkWholeBackup(
  source: BackupSource,
  onPiece: (piece: Uint8Array) => void = () => {}
): Promise<CheckedBackup> {
  const { size } = source
  const headerBytes = backupHeaderLength(await source.read(0, Math.min(size, backupPrefixBytes)))
  const header = readBackupHeader(await source.read(0, Math.min(size, headerBytes)))
  const whole = headerBytes + header.size + backupTrailerBytes
  if (size < whole) throw corruptError(`the backup is truncated: it has ${size} bytes of ${whole}`)
  if (size > whole && size !== bytesOfEtcdctl(whole))
    throw corruptError(`the backup has ${size - whole} bytes too many`)
  const end = whole - backupTrailerBytes
  let crc = 0
  for (let at = 0; at < end; at += pieceBytes) {
    const piece = await source.read(at, Math.min(at + pieceBytes, end))
    crc = crc32(piece, crc)
    onPiece(piece)
  }
  const trailer = await source.read(end, whole)
  if (readU32(trailer, 0) !== crc) throw corruptError('the backup is corrupt, or was altered')
  onPiece(trailer)
  return { header, headerBytes }
}

/**
 * Returns the size of a backup as `etcdctl snapshot save` writes it: padded to whole blocks, and followed by a SHA-256.
 */
function bytesOfEtcdctl(size: number): number {
  return Math.ceil(size / 512) * 512 + 32
}
