// A run depends only on code, options and seed: another process gets the same digests.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { t } from 'tap'
import { runDigests } from '../helpers/sim/digests.ts'
import { compileProgram } from '../tools/runner/compile.ts'
import { budgetFlags } from '../tools/runner/compiler-flags.ts'

/**
 * A process that runs for seconds takes a quarter less processor time if V8 compiles all functions at
 * once, and optimizes few.
 */
const hastyCompiler = ['--always-sparkplug', ...budgetFlags(500_000)]

const program = await compileProgram('test/helpers/print-sim-digests.ts')

t.test('a new process with another time zone, stack size and heap size gets the same digests', async t => {
  const flags = ['--stack-size=1500', '--max-semi-space-size=2', ...hastyCompiler]
  const env = { ...process.env, TZ: 'Asia/Tokyo', LANG: 'de_DE.UTF-8' }
  const [other, own] = await Promise.all([
    promisify(execFile)(process.execPath, [...flags, program], { env }),
    runDigests()
  ])
  t.match(own, /^production 1 [0-9a-f]{8} \d{4,} \d+ sound\n/)
  t.match(own, /\nsmall 1 [0-9a-f]{8} \d{4,} \d+ sound$/)
  t.equal(own.split('\n').length, 4)
  t.equal(other.stdout, `${own}\n`)
})
