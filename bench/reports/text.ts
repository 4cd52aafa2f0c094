// The report for a terminal. Each result is written when it is ready, and no line is wider than 100 columns.
import type { Result } from '../runner/result.ts'
import type { SkippedCase } from '../runner/runner.ts'
import { workloads } from '../workloads/table.ts'
import { type BenchReport, withoutBaselines } from './report.ts'
import {
  conditionText,
  figureTexts,
  findingsOf,
  introductionOf,
  skippedText,
  spreadText,
  systemText
} from './sentences.ts'
import { summaryOf } from './summary.ts'

const width = 100
const nameWidth = 10
const mainFigureWidth = 38

export class TextReport {
  readonly #write: (text: string) => void
  readonly #hasDetails: boolean
  readonly #described = new Set<string>()
  #workload = ''

  constructor(write: (text: string) => void, hasDetails: boolean) {
    this.#write = write
    this.#hasDetails = hasDetails
  }

  begin(report: BenchReport): void {
    this.#print(wrap(introductionOf(report).join(' ')))
  }

  add(whole: Result): void {
    const result = this.#hasDetails ? whole : withoutBaselines(whole)
    const { workload, title, systems } = result
    const lines = workload === this.#workload ? [] : ['', ...wrap(`${workload}: ${workloads[workload]!.summary}`)]
    this.#workload = workload
    for (const text of systems.map(systemText)) {
      if (!this.#described.has(text)) lines.push(...wrap(text, 2))
      this.#described.add(text)
    }
    lines.push(...wrap(`${title} (${conditionText(result)})`, 2))
    for (const system of systems) {
      const [main, ...others] = figureTexts(result, system)
      lines.push(
        ...fill(`    ${system.name.padEnd(nameWidth - 1)} `, [main!.padEnd(mainFigureWidth), ...others], '   ')
      )
      if (!this.#hasDetails) continue
      const details = Object.entries(system.figures).map(([name, spread]) => `${name} ${spreadText(spread)}`)
      lines.push(...fill(' '.repeat(4 + nameWidth), details, '   '))
    }
    this.#print([...lines, ...findingsOf(result).flatMap(text => wrap(text, 4))])
  }

  skip(skipped: SkippedCase): void {
    this.#print(wrap(skippedText(skipped), 2))
  }

  end(report: BenchReport): void {
    for (const [question, sentences] of summaryOf(report))
      this.#print(['', question, ...sentences.flatMap(text => wrap(text, 2))])
  }

  #print(lines: readonly string[]): void {
    this.#write(lines.map(line => `${line.trimEnd()}\n`).join(''))
  }
}

/** Lists each workload with its peers and its calls, for `--list` and the help. */
export function workloadList(): string {
  const lines = Object.entries(workloads).flatMap(([name, { summary, peers, calls = [] }]) => {
    const lists = Object.entries({ Peers: peers, Calls: calls }).filter(([, names]) => names.length > 0)
    const text = [summary, ...lists.map(([kind, names]) => `${kind}: ${names.join(', ')}.`)].join(' ')
    return fill(`  ${name.padEnd(18)}`, text.split(' '), ' ')
  })
  return lines.join('\n')
}

function wrap(text: string, indentation = 0): string[] {
  return fill(' '.repeat(indentation), text.split(' '), ' ')
}

/** Puts as many parts on each line as fit. The first line begins with `start`, and the others are indented as far. */
function fill(start: string, [first = '', ...parts]: readonly string[], separator: string): string[] {
  const lines = [start + first]
  for (const part of parts) {
    const longer = lines.at(-1) + separator + part
    if (longer.length <= width) lines[lines.length - 1] = longer
    else lines.push(' '.repeat(start.length) + part)
  }
  return lines
}
