// Follows the TAP of test processes: prints a line for each file, then properties, failures and totals.
import { type FinalResults, Parser, type Result } from 'tap-parser'
import { stringify } from 'tap-yaml'
import { processorSeconds } from './processor-time.ts'
import { casesIn } from './property-cases.ts'

/** A file that took longer is printed with its seconds. */
const slowMs = 5_000
/** The names of these tests are the guarantees and interfaces that they try: each is printed. */
const guarantees = 'test/system/guarantees/'

/** `skipped`: none of the tests of the job has run. */
type Outcome = 'passed' | 'failed' | 'skipped'

export class Report {
  readonly #failures: string[] = []
  readonly #outcomes = new Map<string, Outcome>()
  /** The jobs in which an assertion has passed. */
  readonly #tried = new Set<string>()
  /** A line for each property that has held. */
  readonly #properties: string[] = []
  readonly #showsTimes: boolean
  #passed = 0
  #failed = 0
  readonly #skipped: string[] = []

  /** `showsTimes`: prints the processor time of each file, the processes that it started included. */
  constructor(showsTimes: boolean) {
    this.#showsTimes = showsTimes
  }

  /** The outcome of each job that has ended. */
  get outcomes(): ReadonlyMap<string, Outcome> {
    return this.#outcomes
  }

  get ok(): boolean {
    return this.#failed === 0
  }

  /** Reads the output of one process, whose outermost suites are files. */
  parser(): Parser {
    const parser = new Parser(({ bailout }) => {
      if (bailout) this.fail('', `bailed out: ${String(bailout)}`)
    })
    parser.on('comment', text => {
      if (this.#showsTimes && text.includes(' s of processor time: ')) console.log(text.trim().replace('#', '    '))
    })
    this.#follow(parser, [])
    return parser
  }

  fail(name: string, why: string): void {
    this.#addFailure(`${name}\n${why.replace(/^/gm, '    ')}`)
    this.#failed++
    if (name !== '') this.#outcomes.set(name, 'failed')
  }

  print(seed: number): void {
    if (this.#properties.length > 0)
      console.log(`\nThese properties held, among others:\n  ${this.#properties.toSorted().join('\n  ')}`)
    if (!this.ok) console.log(`\nThe failures, which are explained above:\n  ${this.#failures.join('\n  ')}`)
    if (!this.ok) console.log(`\nTEST_SEED=${seed} repeats the seeds of this run`)
    if (this.#showsTimes) console.log(`\n${processorSeconds().toFixed(1)} s of processor time in all`)
    if (this.#skipped.length > 0) console.log(`\n${this.#skipped.length} skipped:\n  ${this.#skipped.join('\n  ')}`)
    console.log(`\n${this.#passed} passed, ${this.#failed} failed`)
  }

  /** Prints the details now, so that a run which is cut off has them too. The end of the report repeats the name. */
  #addFailure(text: string): void {
    console.log(`\nFAIL ${text}\n`)
    this.#failures.push(text.split('\n', 1)[0]!)
  }

  /** Counts the innermost named tests below `path`; a file without named tests counts as one. */
  #follow(parser: Parser, path: readonly string[]): void {
    let last: Parser | undefined
    let children = 0
    let found = 0 // failures in this suite and those inside it
    let cases: number | null = null

    parser.on('comment', text => (cases ??= casesIn(text)))
    parser.on('child', (child: Parser) => {
      children++
      last = child
      this.#follow(child, [...path, child.name])
    })
    parser.on('assert', (result: Result) => {
      const suite = last
      last = undefined
      if (path.length === 0) this.#endFile(result)
      if (result.skip || result.todo) {
        const why = [result.skip, result.todo].find(each => typeof each === 'string') ?? 'no reason given'
        if (path.length > 0) this.#skipped.push(`${[...path, result.name].join(' > ')}: ${why}`)
        return
      }
      if (result.ok) {
        if (path.length > 0 && !suite) this.#tried.add(path[0]!)
        return
      }
      found++
      // The closing line of a suite repeats what has failed inside it.
      if (suite && suite.fail > 0) return
      this.#addFailure(`${[...path, result.name].join(' > ')}\n${describe(result)}`)
      if (children > 0 && !suite) this.#failed++
    })
    parser.on('complete', (results: FinalResults) => {
      if (cases !== null && results.ok) this.#properties.push(`${path.join(' > ')} (${cases} cases)`)
      if (children === 0 && path.length > 0 && results.count > results.skip + results.todo) {
        const ok = found === 0 && results.ok
        if (ok) this.#passed++
        else this.#failed++
        if (path[0]!.startsWith(guarantees)) print(ok ? 'passed' : 'failed', path.at(-1)!)
      }
    })
  }

  #endFile({ name, ok, time }: Result): void {
    if (ok && !this.#tried.has(name) && !this.#skipped.some(line => line.startsWith(`${name} > `)))
      return this.fail(name, 'the file has neither made an assertion of tap, nor skipped a test')
    const outcome = ok ? (this.#tried.has(name) ? 'passed' : 'skipped') : 'failed'
    this.#outcomes.set(name, outcome)
    print(outcome, name + ((time ?? 0) > slowMs ? ` (${Math.round(time! / 1000)} s)` : ''))
  }
}

function print(outcome: Outcome, what: string): void {
  console.log(`${{ passed: 'ok  ', failed: 'FAIL', skipped: 'skip' }[outcome]} ${what}`)
}

function describe(result: Result): string {
  const { at, source, stack, diff, ...rest } = result.diag ?? {}
  const location = at?.fileName ? `at ${at.fileName}:${at.lineNumber}:${at.columnNumber}\n` : ''
  const more = Object.keys(rest).length > 0 ? stringify(rest) : ''
  return [location, source ?? '', diff ?? '', stack ?? '', more]
    .map(text => text.trimEnd())
    .filter(Boolean)
    .join('\n')
    .replace(/^/gm, '    ')
}
