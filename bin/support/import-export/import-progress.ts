// Shows on standard error how far a long import has come.
import { formatSize } from '../../../lib/base/text/size-text.ts'
import type { ImportedEntry } from '../../../lib/import/entry-import.ts'
import { createProgress } from '../output/progress.ts'

type Batches = AsyncIterable<readonly ImportedEntry[]>

export interface ImportInput {
  /** Null for a pipe. */
  readonly size: number | null
  readonly bytesRead: () => number
}

const lineEveryMs = 10_000
const terminalLineEveryMs = 1_000

/** Passes the batches on. A file gets a bar on a terminal, and all else gets a line from time to time. */
export async function* withImportProgress(batches: Batches, { size, bytesRead }: ImportInput): Batches {
  const { isTTY } = process.stderr
  const bar = isTTY && size !== null ? await createProgress() : null
  let shownAt = performance.now()
  let count = 0
  try {
    for await (const batch of batches) {
      count += batch.length
      const percent = size === null ? null : Math.min(100, Math.floor((100 * bytesRead()) / size))
      // A bar for a single batch would only flicker.
      if (bar !== null && count > batch.length) bar.show(percent!, 100, `%, ${count} rows`)
      if (bar === null && performance.now() - shownAt >= (isTTY ? terminalLineEveryMs : lineEveryMs)) {
        shownAt = performance.now()
        process.stderr.write(`${count} rows read (${percent === null ? formatSize(bytesRead()) : `${percent} %`})\n`)
      }
      yield batch
    }
  } finally {
    bar?.stop()
  }
}
