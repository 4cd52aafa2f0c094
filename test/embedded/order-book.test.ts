// The order book of the examples keeps its values across a restart, and loses no cent under faults.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { t } from 'tap'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { compileProgram } from '../tools/runner/compile.ts'

async function outputOf(name: string): Promise<string> {
  const program = await compileProgram(`examples/order-book/${name}.ts`)
  const env = { ...process.env, PORT: String(await freeBasePort()) }
  return (await promisify(execFile)(process.execPath, [program], { env })).stdout
}

t.test('an order from before a restart is traded', async t => {
  t.strictSame((await outputOf('try')).split('\n'), [
    'NOT_COVERED { missingCents: 600n }',
    'bob buys 4 shares for 150 cents each',
    'ann has 600 cents and 0 shares available',
    'bob has 400 cents and 4 shares available',
    ''
  ])
})

t.test('the simulation finds no violation', async t => {
  t.equal(await outputOf('simulate'), '0 violations in 3 runs\n')
})
