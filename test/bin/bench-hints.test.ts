// What `stretto bench` tells a user who has not read its help.
import { t } from 'tap'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { Running } from '../helpers/cluster/running-command.ts'
import { until } from '../helpers/time/awaited.ts'

t.test('the command lines of other benchmarks get the option that is meant', async t => {
  const hints = {
    put: 'write --workloads put',
    'put get --rounds 1': 'write --workloads put,get',
    '64': "write '--' before the options",
    '--nodes 5': '--grow nodes',
    '--clients=64': '--in-flight .* --connections',
    '--concurrency 64': '--in-flight',
    '--quik': 'Did you mean --quick'
  }
  for (const [line, hint] of Object.entries(hints))
    t.match(await runCommand(['bench', ...line.split(' ')]), { code: 2, err: new RegExp(`^.*${hint}.*\n$`) }, line)
})

t.test('the full benchmark begins with its duration and the quick run', async t => {
  const run = new Running(['bench'])
  t.teardown(() => run.stop())
  await until('the first line', () => run.err.includes('\n'))
  t.match(run.err, /^The full benchmark takes about \d\d min\. 'stretto bench --quick' /)
})
