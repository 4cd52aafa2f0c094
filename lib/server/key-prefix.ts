// The part of a key that logs may show. The rest can be a secret, such as the id of a session.

const prefixCharactersMax = 64
/** A character takes up to four bytes. */
const prefixBytesMax = 4 * prefixCharactersMax
const slash = 0x2f

/** The key up to its last `/`, at most 64 characters. */
export function prefixOf(key: Uint8Array | null): string {
  const end = key === null ? 0 : key.lastIndexOf(slash) + 1
  if (key === null || end === 0) return ''
  const prefix = key.subarray(0, Math.min(end, prefixBytesMax))
  return Buffer.from(prefix.buffer, prefix.byteOffset, prefix.length).toString('utf8').slice(0, prefixCharactersMax)
}
