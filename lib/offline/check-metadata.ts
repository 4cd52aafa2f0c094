// Reads both metadata slots of a data directory, without creating or changing them.
import { join } from 'node:path'
import { readCorruptFile } from '../storage/leveldb/read-corrupt-file.ts'
import type { Metadata } from '../storage/log/metadata/format.ts'
import { readMetadata, slotBytesMax } from '../storage/log/metadata/format.ts'
import { nullIfAbsent } from './temporary-directory.ts'

export interface MetadataCheck {
  /** The metadata that the node would use; null if there is none, or it cannot be read. */
  readonly metadata: Metadata | null
  readonly findings: readonly string[]
  /** Written by a later version, which is no corruption. */
  readonly newer: boolean
}

const slotStarts = [0, 4096] as const

export async function checkMetadata(directory: string): Promise<MetadataCheck> {
  const file = await nullIfAbsent(readCorruptFile(join(directory, 'memory')))
  if (file === null) return { metadata: null, findings: ['the file memory is missing'], newer: false }
  const findings: string[] = []
  const slots = slotStarts.map((start, number) => {
    const bytes = new Uint8Array(file.bytes.subarray(start, start + slotBytesMax))
    if (bytes.every(byte => byte === 0)) return null
    const content = readMetadata(bytes)
    if (content === null) findings.push(`slot ${number + 1} of the file memory is corrupt`)
    if (content === 'newer')
      findings.push(`slot ${number + 1} of the file memory was written by a newer version of stretto`)
    return content
  })
  const newer = slots.includes('newer')
  const valid = slots.filter(slot => slot !== null && slot !== 'newer').toSorted((a, b) => b.sequence - a.sequence)
  const metadata = newer ? null : (valid[0]?.metadata ?? null)
  if (metadata === null && !newer && findings.length > 0)
    findings.push('no slot can be read: the vote and the last acknowledged record of this node are lost')
  return { metadata, findings, newer }
}
