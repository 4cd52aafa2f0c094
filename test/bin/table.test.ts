// Tables of many rows: they appear while the rows arrive, and each row costs the same.
import { type Test, t } from 'tap'
import { printRows, tableText } from '../../bin/support/output/print.ts'

/** The printed table so far. Other output is that of the test itself. */
function captureTable(t: Test): () => string {
  const { stdout } = process
  const write = stdout.write.bind(stdout)
  let text = ''
  t.intercept(stdout, 'write', {
    value: (part: string) => {
      if (!/^[┌│└]/.test(part)) return write(part)
      text += part
      return true
    }
  })
  return () => text
}

t.test('rows appear while others arrive, and later ones can be wider', async t => {
  const text = captureTable(t)
  const rows = async function* (): AsyncGenerator<string[]> {
    for (let at = 0; at < 150; at++) yield ['key', 'x'.repeat(at < 100 ? 1 : 9)]
    const printed = text()
    t.match(printed, /^┌─────┬───┐\n│ key │ b │\n├─────┼───┤\n│ key │ x │\n/)
    t.equal(printed.match(/x/g)?.length, 100)
    yield ['last', '']
  }
  t.equal(await printRows(['key', 'b'], rows()), 151)
  t.match(text(), /\n│ last │           │\n└──────┴───────────┘\n$/)
  t.equal(text().match(/┌|└/g)?.length, 2)
})

t.test('without rows there is no table', async t => {
  const text = captureTable(t)
  t.equal(await printRows(['key'], (async function* () {})()), 0)
  t.equal(text(), '')
})

t.test('the cost of a table grows with its rows only', async t => {
  const { user: start } = process.cpuUsage()
  const text = await tableText(
    ['key', 'value'],
    Array.from({ length: 50_000 }, (_, at) => [`k/${at}`, 'x']),
    [],
    0
  )
  t.equal(text.split('\n').length, 50_004)
  t.ok(process.cpuUsage().user - start < 10_000_000, 'a cost of the square would be minutes')
})
