// The counter runs in a process of its own, because it would reset the coverage of the test's process.
import { execFileSync } from 'node:child_process'
import { t } from 'tap'
import { compileProgram } from '../../runner/compile.ts'

t.test('each call in lib/ counts, also of optimized code, and none in the simulator or the tests', async t => {
  const program = await compileProgram('test/tools/scoreboard/testbed/known-calls.ts')
  const lines = execFileSync(process.execPath, [program], { encoding: 'utf8' }).trimEnd().split('\n')
  t.strictSame(
    lines.map(line => JSON.parse(line) as unknown),
    [1_000_000, 3].map(calls => [{ file: 'lib/base/bytes.ts', name: 'readU32', calls }])
  )
})
