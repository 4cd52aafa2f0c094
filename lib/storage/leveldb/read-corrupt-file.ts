// Reads a file and skips the sectors that the disk refuses to read, so that the rest can still be used.
import { open } from 'node:fs/promises'

const pieceBytes = 1_048_576
/** The unit in which disks lose data. */
const sectorBytes = 4_096
/** Stands for lost bytes: no checksum, length or type accepts it. */
export const lostByte = 0xff

interface CorruptFile {
  readonly bytes: Buffer
  readonly hasLostSectors: boolean
}

export async function readCorruptFile(path: string): Promise<CorruptFile> {
  const file = await open(path, 'r')
  try {
    const { size } = await file.stat()
    const bytes = Buffer.alloc(size, lostByte)
    let hasLostSectors = false
    /** Up to here single sectors are read, since one of them is lost. */
    let carefulUntil = 0
    for (let at = 0; at < size; ) {
      const end = Math.min(size, at < carefulUntil ? nextMultiple(at, sectorBytes) : at + pieceBytes)
      try {
        const { bytesRead } = await file.read(bytes, at, end - at, at)
        if (bytesRead === 0) break
        at += bytesRead
      } catch (error) {
        if ((error as NodeJS.ErrnoException).code !== 'EIO') throw error
        if (at >= carefulUntil) carefulUntil = end
        else {
          hasLostSectors = true
          at = end
        }
      }
    }
    return { bytes, hasLostSectors }
  } finally {
    await file.close()
  }
}

function nextMultiple(at: number, unit: number): number {
  return (Math.floor(at / unit) + 1) * unit
}
