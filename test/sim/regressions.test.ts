// Repeats the schedules that once showed a bug, in stretto or in the simulator. The `note` of each describes the bug.
import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { formatCase, readCase, runCase } from '../../lib/sim/shrink/case.ts'
import { visiblePathsUnder } from '../helpers/portable-paths.ts'

const directory = fileURLToPath(new URL('regressions/', import.meta.url))

for (const file of visiblePathsUnder(directory)) {
  t.test(file, async t => {
    const text = readFileSync(directory + file, 'utf8')
    const kept = readCase(text)
    t.equal(formatCase(kept), text, 'it is written as stretto sim writes it')
    t.ok(kept.note !== undefined && kept.invariant !== undefined, 'the case names its bug and its invariant')
    const { violation, operations } = await runCase(kept)
    const replay = `npx stretto sim --schedule test/sim/regressions/${file}`
    t.equal(violation, null, `${violation?.invariant} ${violation?.message}; replay: ${replay}`)
    t.ok(operations > 0)
  })
}
