// The lines that differ between two texts, with a few of those around them.
import { diffLines } from 'diff'
import { formatNumber } from '../elements/format.ts'

interface ComparedPart {
  readonly kind: 'added' | 'removed' | 'same'
  readonly text: string
}

/** The time of a comparison grows with the square of this number. */
const changedLinesMax = 1_000
const linesAround = 3

/** Returns null if more lines differ than can be compared without a noticeable pause. */
export function compareLines(before: string, now: string): readonly ComparedPart[] | null {
  const parts = diffLines(`${before}\n`, `${now}\n`, { maxEditLength: changedLinesMax })
  if (parts === undefined) return null
  return parts.map(({ added, removed, value }) => {
    const lines = value.split('\n').slice(0, -1)
    if (added) return { kind: 'added', text: joined('+ ', lines) }
    return removed
      ? { kind: 'removed', text: joined('- ', lines) }
      : { kind: 'same', text: joined('  ', folded(lines)) }
  })
}

function joined(mark: string, lines: readonly string[]): string {
  return lines.map(line => `${mark}${line}\n`).join('')
}

function folded(lines: readonly string[]): readonly string[] {
  const hidden = lines.length - 2 * linesAround
  if (hidden <= 1) return lines
  return [...lines.slice(0, linesAround), `… ${formatNumber(hidden)} equal lines`, ...lines.slice(-linesAround)]
}
