// Runs the scenarios of `scenarios/`: in each, a fault occurs at the worst time, and one safety rule prevents a
// violation.
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'
import { planted } from '../tools/mutants/all.ts'

const directory = fileURLToPath(new URL('scenarios/', import.meta.url))
const names = visiblePathsUnder(directory)
  .filter(path => path.endsWith('.ts'))
  .map(path => path.slice(0, -'.ts'.length))

for (const name of names) {
  t.test(name.replace('/', ': ').replaceAll('-', ' '), async t => {
    // The compiler finds all files that this pattern fits.
    const { scenario } = (await import(`./scenarios/${name}.ts`)) as { scenario: () => void | Promise<void> }
    await scenario()
    t.pass('no violation')
  })
}

t.test('each scenario detects a planted bug', async t => {
  const used = new Set(planted.flatMap(({ by }) => ('scenario' in by ? [by.scenario] : [])))
  for (const name of names) if (!used.has(name)) t.fail(`no mutant is found by ${name}`)
  for (const name of used) if (!names.includes(name)) t.fail(`${name} is not a scenario`)
  t.ok(names.length > 0)
})
