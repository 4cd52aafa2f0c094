// Reads and checks a backup file: its encryption, its header, its completeness, and the snapshot in it.

import { createHash, randomFillSync } from 'node:crypto'
import { type FileHandle, open } from 'node:fs/promises'
import { concatBytes, readU32 } from '../base/bytes.ts'
import { crc32 } from '../base/checksum/crc32.ts'
import { type BackupSource, checkWholeBackup } from '../storage/backup/backup-check.ts'
import { type BackupHeader, backupTrailerBytes } from '../storage/backup/backup-format.ts'
import { BackupCipher, type BackupKeys, decryptBackup, noBackupKeys } from '../storage/backup/encryption.ts'
import { corruptError } from '../storage/log/errors.ts'

const pieceBytes = 1_048_576

interface CheckedBackupFile {
  readonly file: string
  readonly header: BackupHeader
  /** SHA-256 of the file without its encryption, in hexadecimal digits. */
  readonly fingerprint: string
  /** The snapshot, in pieces. */
  readonly snapshot: () => AsyncGenerator<Uint8Array>
}

/**
 * Reads the whole file once.
 * @throws StrettoError CORRUPT if it is truncated or altered, BAD_REQUEST if a newer release has written it;
 *   UsageError if it needs another key
 */
export async function readBackup(file: string, keys: BackupKeys = noBackupKeys): Promise<CheckedBackupFile> {
  const handle = await open(file, 'r')
  try {
    const digest = createHash('sha256')
    const source = await plaintextOf(handle, keys)
    const { header, headerBytes } = await checkWholeBackup(source, piece => digest.update(piece))
    const fingerprint = digest.digest('hex')
    return { file, header, fingerprint, snapshot: () => snapshotIn(file, keys, headerBytes, header) }
  } finally {
    await handle.close()
  }
}

/** Passes a backup on and compares its checksum at the end. @throws StrettoError CORRUPT */
export async function* checkBackup(source: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let last: Uint8Array = new Uint8Array()
  let crc = 0
  for await (const piece of source) {
    const bytes = last.length === 0 ? piece : concatBytes([last, piece])
    const end = Math.max(0, bytes.length - backupTrailerBytes)
    crc = crc32(bytes.subarray(0, end), crc)
    last = bytes.slice(end)
    yield piece
  }
  if (last.length < backupTrailerBytes || readU32(last, 0) !== crc)
    throw corruptError('the backup was corrupted in transit')
}

/** Encrypts a backup file; passes it on as it is if the key is null. */
export async function* encryptBackup(
  source: AsyncIterable<Uint8Array>,
  key: Uint8Array | null
): AsyncGenerator<Uint8Array> {
  if (key === null) return yield* source
  const cipher = new BackupCipher(key, '', randomFillSync)
  yield cipher.header
  for await (const piece of source) yield* cipher.update(piece)
  yield* cipher.end()
}

async function plaintextOf(handle: FileHandle, keys: BackupKeys): Promise<BackupSource> {
  const { size } = await handle.stat()
  return decryptBackup({ size, read: (from, to) => readAt(handle, from, to - from) }, keys, '', 'the backup')
}

async function* snapshotIn(
  file: string,
  keys: BackupKeys,
  from: number,
  { size }: BackupHeader
): AsyncGenerator<Uint8Array> {
  const handle = await open(file, 'r')
  try {
    yield* pieces(await plaintextOf(handle, keys), from, from + size)
  } finally {
    await handle.close()
  }
}

async function* pieces(source: BackupSource, from: number, to: number): AsyncGenerator<Uint8Array> {
  for (let at = from; at < to; at += pieceBytes) yield await source.read(at, Math.min(at + pieceBytes, to))
}

async function readAt(handle: FileHandle, from: number, length: number): Promise<Uint8Array> {
  const bytes = new Uint8Array(length)
  for (let at = 0; at < length; ) {
    const { bytesRead } = await handle.read(bytes, at, length - at, from + at)
    if (bytesRead === 0) throw corruptError('the backup became shorter while it was read')
    at += bytesRead
  }
  return bytes
}
