// What the report of a run says about skipped tests and properties.
import { t } from 'tap'
import { reportCases } from './property-cases.ts'
import { Report } from './report.ts'

t.test('a job whose tests were all skipped has not passed, and the report ends with the skipped tests', async t => {
  const printed = t.capture(console, 'log', () => {})
  const report = new Report(false)
  const job = (name: string, result: string): string =>
    `# Subtest: ${name}\n    ok 1 - a test${result}\n    1..1\nok - ${name}\n`
  report.parser().end(`TAP version 14\n${job('ran', '')}${job('left', ' # SKIP no program')}1..2\n`)
  report.print(0)
  t.strictSame(Object.fromEntries(report.outcomes), { ran: 'passed', left: 'skipped' })
  t.strictSame(printed.args().flat(), [
    'ok   ran',
    'skip left',
    '\n1 skipped:\n  left > a test: no program',
    '\n1 passed, 0 failed'
  ])
})

t.test('a file without an assertion fails, also beside one that has skipped a test', async t => {
  t.capture(console, 'log', () => {})
  const report = new Report(false)
  const skipping = '# Subtest: left\n    ok 1 - a test # SKIP no program\n    1..1\nok 1 - left\n'
  report.parser().end(`TAP version 14\n${skipping}# Subtest: empty\n    1..0\nok 2 - empty\n1..2\n`)
  t.strictSame([Object.fromEntries(report.outcomes), report.ok], [{ left: 'skipped', empty: 'failed' }, false])
})

t.test('the report names each property that has held, with the number of its cases', async t => {
  const comments = t.capture(t, 'comment', () => {})
  reportCases(t, 24)
  comments.restore()
  const comment = String(comments.args()[0])
  const printed = t.capture(console, 'log', () => {})
  const report = new Report(false)
  const job = (name: string, result: string, text: string): string =>
    `# Subtest: ${name}\n    ${result} 1\n    # ${text}\n    1..1\n${result} - ${name}\n`
  const jobs = [job('holds', 'ok', comment), job('fails', 'not ok', comment), job('example', 'ok', '3 leaders')]
  report.parser().end(`TAP version 14\n${jobs.join('')}1..3\n`)
  printed()
  report.print(0)
  t.strictSame(printed.args()[0], ['\nThese properties held, among others:\n  holds (24 cases)'])
})
