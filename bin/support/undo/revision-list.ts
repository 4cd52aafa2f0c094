// Reads the list of `undo --revisions`, in the forms that jq prints: one number on each line, or a JSON array.
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { readInput } from '../input/read-input.ts'
import { formatBytes } from '../output/print.ts'

const listBytesMax = 64 * 1_048_576

/** Returns at least one revision, in ascending order. `file` is `-` for standard input. @throws UsageError */
export async function readRevisionList(file: string): Promise<number[]> {
  const text = (await readInput(listBytesMax, file === '-' ? undefined : file)).toString().trim()
  const words = text.replace(/^\[(.*)\]$/s, '$1').match(/[^\s,]+/g)
  if (words === null) throw new UsageError('the list of --revisions is empty')
  const wrong = words.find(word => !/^\d{1,16}$/.test(word) || Number(word) < 2)
  if (wrong !== undefined)
    throw new UsageError(`--revisions takes whole numbers of at least 2, but the list has '${formatBytes(wrong)}'`)
  return words.map(Number).toSorted((a, b) => a - b)
}
