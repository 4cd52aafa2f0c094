// Draws the ratios to other systems as an SVG image. The axis is logarithmic, so a loss looks as large as an equal win.
import type { Conclusion } from '../runner/result.ts'
import type { Spread } from '../runner/spread.ts'
import { groupsOf } from './report.ts'

export interface ChartRow {
  /** Rows of one group stand together under this heading. */
  readonly group: string
  readonly label: string
  readonly ratio: Omit<Spread, 'rounds'> | null
  readonly conclusion: Conclusion
}

const size = { width: 960, row: 22, top: 30, centre: 650, doubling: 48 }
/** Longer bars are cut, and their number says the rest. */
const doublingsMax = 4
const colours: Readonly<Record<Conclusion, string>> = {
  better: '#2b7bba',
  worse: '#d9730d',
  equal: '#9aa0a6',
  undecided: '#9aa0a6'
}

export function escapeMarkup(text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;')
}

export function comparisonChart(rows: readonly ChartRow[]): string {
  const parts: string[] = []
  let y = size.top
  const drawn = rows.filter(({ ratio }) => ratio !== null)
  for (const [group, members] of groupsOf(drawn, row => row.group)) {
    y += size.row + 6
    parts.push(textAt(12, y, group, 'font-weight="600"'))
    for (const row of members) {
      y += size.row
      parts.push(textAt(24, y, row.label), barOf(row, y))
    }
  }
  const bottom = y + 14
  const grid = Array.from({ length: 2 * doublingsMax + 1 }, (_, at) => at - doublingsMax).map(doublings => {
    const x = xOf(2 ** doublings)
    const line = `<path d="M${x} ${size.top + 8}V${bottom}" stroke="${doublings === 0 ? '#555' : '#e6e6e6'}"/>`
    return (
      line +
      textAt(
        x,
        bottom + 12,
        doublings === 0 ? 'equal' : `${2 ** Math.abs(doublings)}×`,
        'text-anchor="middle" fill="#555"'
      )
    )
  })
  const note = 'A bar is the median of the rounds, and a line their range.'
  return `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${size.width} ${bottom + 52}" width="${size.width}" role="img"
font-family="system-ui, sans-serif" font-size="13" fill="#1d1f24"><title>stretto beside other systems</title>
<rect width="100%" height="100%" fill="#fff"/>
${textAt(size.centre - 10, 20, '← the other is better', `text-anchor="end" font-weight="600" fill="${colours.worse}"`)}
${textAt(size.centre + 10, 20, 'stretto is better →', `font-weight="600" fill="${colours.better}"`)}
${[...grid, ...parts, textAt(12, bottom + 36, note, 'fill="#555"')].join('\n')}
</svg>
`
}

function barOf({ ratio, conclusion }: ChartRow, y: number): string {
  const { median, min, max } = ratio!
  const times = `${Math.max(median, 1 / median).toLocaleString('en', { minimumSignificantDigits: 2, maximumSignificantDigits: 2 })}×`
  const text = conclusion === 'equal' || conclusion === 'undecided' ? `${times}, ${conclusion}` : times
  return [
    `<path d="M${size.centre} ${y}H${xOf(median)}" stroke="${colours[conclusion]}" stroke-width="14"/>`,
    `<path d="M${xOf(min)} ${y}H${xOf(max)}" stroke="#1d1f24"/>`,
    median >= 1 ? textAt(xOf(max) + 6, y, text) : textAt(xOf(min) - 6, y, text, 'text-anchor="end"')
  ].join('')
}

function xOf(ratio: number): number {
  return Math.round(size.centre + size.doubling * Math.max(-doublingsMax, Math.min(doublingsMax, Math.log2(ratio))))
}

function textAt(x: number, y: number, text: string, attributes = ''): string {
  return `<text x="${x}" y="${y + 4}" ${attributes}>${escapeMarkup(text)}</text>`
}
