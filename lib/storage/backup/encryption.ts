// Encrypts and authenticates a backup file, or one object of a continuous backup. This is format 2 of a backup:
//
//    0  8 B  the text STRETTOB
//    8  u16  format, 2
//   10  u16  zero
//   12  u32  length of the header, 60
//   16  u32  CRC-32 of the name, followed by the header from byte 20 on
//   20  8 B  id of the key
//   28  32 B random bytes
//   60       segments: 1 MiB of ciphertext and a tag of 16 bytes each. The last one is shorter, and may be only a tag.
//
// The construction is STREAM (Hoang, Reyhanitabar, Rogaway and Vizár) with AES-256-GCM. HKDF derives a key for this
// one object from the header and the name, so no nonce repeats, and no object is valid under another name. The nonce is
// the number of the segment and whether it is the last one, so segments cannot be moved or cut off.
import { type CipherGCM, createCipheriv, createDecipheriv, createHmac, hkdfSync } from 'node:crypto'
import { readU32, toHex, writeU32 } from '../../base/bytes.ts'
import { crc32 } from '../../base/checksum/crc32.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { UsageError, usageError } from '../../base/errors/usage-error.ts'
import type { BackupSource } from './backup-check.ts'
import { backupPrefixBytes, encryptedFormat, formatOfBackup, writeBackupPrefix } from './backup-format.ts'

/** The first key is written with, and all are read with. Null stands for no encryption. */
export type BackupKeys = readonly (Uint8Array | null)[]

export const noBackupKeys: BackupKeys = [null]

/** Fills the bytes from a cryptographically secure source. */
export type FillRandom = (bytes: Uint8Array) => unknown

const offset = { crc: 16, keyId: backupPrefixBytes, random: 28, segments: 60 } as const
const segmentBytes = 1_048_576
const tagBytes = 16
const algorithm = 'aes-256-gcm'

/** Encrypts one object or file piece by piece. The result is `header`, the results of `update`, and that of `end`. */
export class BackupCipher {
  readonly header = new Uint8Array(offset.segments)
  readonly #key: Uint8Array
  /** The start of the next segment. It waits, because its nonce depends on whether it becomes complete. */
  #pending: Uint8Array[] = []
  #pendingBytes = 0
  #segments = 0

  /** @param name - That of the object; empty for a file, which may be renamed. */
  constructor(key: Uint8Array, name: string, fillRandom: FillRandom) {
    const { header } = this
    header.set(idOf(key), offset.keyId)
    fillRandom(header.subarray(offset.random))
    writeBackupPrefix(header, encryptedFormat, checksumOf(header, name))
    this.#key = deriveKey(key, header, name)
  }

  update(piece: Uint8Array): Uint8Array[] {
    const encrypted: Uint8Array[] = []
    for (let at = 0; at < piece.length; ) {
      const part = piece.subarray(at, at + segmentBytes - this.#pendingBytes)
      this.#pending.push(part)
      this.#pendingBytes += part.length
      at += part.length
      if (this.#pendingBytes === segmentBytes) encrypted.push(...this.#finishSegment(false))
    }
    return encrypted
  }

  end(): Uint8Array[] {
    return this.#finishSegment(true)
  }

  #finishSegment(isLast: boolean): Uint8Array[] {
    const cipher: CipherGCM = createCipheriv(algorithm, this.#key, nonceOf(this.#segments++, isLast))
    const encrypted = this.#pending.map(part => cipher.update(part))
    this.#pending = []
    this.#pendingBytes = 0
    cipher.final()
    return [...encrypted, cipher.getAuthTag()]
  }
}

/** Whether these are the first bytes of what was encrypted under this name with this key. It proves nothing. */
export function isWrittenWith(key: Uint8Array | null, name: string, start: Uint8Array): boolean {
  // A part of a full backup begins with any bytes, also those of an encrypted file that a user has stored as a value.
  const isEncrypted =
    formatOfBackup(start) === encryptedFormat &&
    start.length >= offset.segments &&
    readU32(start, offset.crc) === checksumOf(start, name)
  return key === null ? !isEncrypted : isEncrypted && toHex(idOf(key)) === keyIdIn(start)
}

/**
 * The plaintext of an object or a file. Each read returns only bytes that it has authenticated. `subject` names the
 * source in errors.
 * @throws UsageError if it needs a key that is not given; StrettoError CORRUPT, also from a read, if it was altered
 */
export async function decryptBackup(
  source: BackupSource,
  keys: BackupKeys,
  name: string,
  subject: string
): Promise<BackupSource> {
  const header = await source.read(0, Math.min(source.size, offset.segments))
  const key = keys.find(each => isWrittenWith(each, name, header))
  if (key === undefined) throw refusal(header, keys, name, subject)
  if (key === null) return source
  const derived = deriveKey(key, header, name)
  const last = Math.floor((source.size - offset.segments) / (segmentBytes + tagBytes))
  const readSegment = async (number: number): Promise<Uint8Array> => {
    const from = offset.segments + number * (segmentBytes + tagBytes)
    const bytes = await source.read(from, Math.min(source.size, from + segmentBytes + tagBytes))
    try {
      const decipher = createDecipheriv(algorithm, derived, nonceOf(number, number === last), {
        authTagLength: tagBytes
      })
      const plain = decipher.setAuthTag(bytes.subarray(-tagBytes)).update(bytes.subarray(0, -tagBytes))
      decipher.final()
      return plain
    } catch {
      throw altered(subject)
    }
  }
  // The last segment authenticates the size.
  let current = { number: last, plain: await readSegment(last) }
  return {
    size: last * segmentBytes + current.plain.length,
    async read(from, to) {
      const pieces: Uint8Array[] = []
      for (let number = Math.floor(from / segmentBytes); number * segmentBytes < to; number++) {
        if (current.number !== number) current = { number, plain: await readSegment(number) }
        const start = number * segmentBytes
        pieces.push(current.plain.subarray(Math.max(0, from - start), to - start))
      }
      return pieces.length === 1 ? pieces[0]! : Buffer.concat(pieces)
    }
  }
}

/** A missing key is not corruption, which would let the caller go on without the object. */
function refusal(header: Uint8Array, keys: BackupKeys, name: string, subject: string): Error {
  const format = formatOfBackup(header) ?? 0
  if (format > encryptedFormat)
    return new UsageError(`${subject} was written by a newer version of stretto: use that version`)
  if (format !== encryptedFormat)
    return usageError`${subject} is not encrypted, so anybody may have written it: if it is from before the encryption, add 'none' after the key`
  if (isWrittenWith(null, name, header)) return altered(subject)
  const ids = keys.flatMap(key => (key === null ? [] : toHex(idOf(key))))
  if (ids.length === 0) return usageError`${subject} is encrypted: give its key with --backup-key-file`
  return new UsageError(
    `${subject} is encrypted with the key whose id is ${keyIdIn(header)}, not with ${ids.join(' or ')}: add that key`
  )
}

function altered(subject: string): StrettoError {
  return new StrettoError('CORRUPT', `${subject} is corrupt, truncated, or was altered`)
}

function idOf(key: Uint8Array): Uint8Array {
  return createHmac('sha256', key)
    .update('stretto backup key id')
    .digest()
    .subarray(0, offset.random - offset.keyId)
}

function keyIdIn(header: Uint8Array): string {
  return toHex(header.subarray(offset.keyId, offset.random))
}

function checksumOf(header: Uint8Array, name: string): number {
  return crc32(header.subarray(offset.keyId, offset.segments), crc32(name))
}

function deriveKey(key: Uint8Array, header: Uint8Array, name: string): Uint8Array {
  return new Uint8Array(hkdfSync('sha256', key, header, `stretto backup ${name}`, 32))
}

function nonceOf(segment: number, isLast: boolean): Uint8Array {
  const nonce = new Uint8Array(12)
  writeU32(nonce, 7, segment)
  nonce[11] = Number(isLast)
  return nonce
}
