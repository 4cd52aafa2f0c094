// What `stretto bench` tells a user who has not read its help.
import { t } from 'tap'
import { busyMachineRemarks } from '../../bench/runner/host.ts'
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

t.test('the report says when other processes keep the machine busy', async t => {
  const remarksAt = (busyMs: number, ownMs = 0) => {
    let looks = 0
    const cpu = (look: number) => ({ user: look * busyMs, nice: 0, sys: 0, irq: 0, idle: look * (100 - busyMs) })
    return busyMachineRemarks(
      () => [{ model: '', speed: 0, times: cpu(++looks) }],
      () => ({ user: 1_000 * ownMs, system: 0 })
    )
  }
  t.strictSame(await remarksAt(90), ['Other processes keep the CPUs 90 % busy, so the figures will be too low.'])
  t.strictSame(await remarksAt(10), [])
  t.strictSame(await remarksAt(90, 60), [], "the benchmark's own process does not count")
})
