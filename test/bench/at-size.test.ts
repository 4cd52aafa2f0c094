// The workload `at-size` of the benchmark runs to its end with real processes, beside PostgreSQL if it is installed.
import { t } from 'tap'
import { reportsThreads } from '../../bench/runner/host.ts'
import type { Spread } from '../../bench/runner/spread.ts'
import { atSizeWorkload } from '../../bench/workloads/at-size/at-size.ts'
import { measureQuery } from '../../bench/workloads/at-size/measure.ts'
import { postgresOrdersStarter } from '../../bench/workloads/at-size/postgres.ts'
import type { OrderStore } from '../../bench/workloads/at-size/store.ts'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'

function installedPeers(): string[] {
  try {
    postgresOrdersStarter(1)
    return ['postgres']
  } catch (error) {
    if (!(error instanceof UsageError)) throw error
    t.pass('the run includes postgres', { skip: error.message })
    return []
  }
}

t.test('a single wrong answer spoils a measurement', async t => {
  let calls = 0
  const store = { serverPids: [], queries: { count: async () => (++calls === 3 ? 6 : 7) } } as unknown as OrderStore
  await t.rejects(measureQuery(store, 'count', 7, true), /its answer to the query count is wrong/)
  t.not(await measureQuery(store, 'count', 7, true), null)
})

t.test('each store answers all queries correctly, and builds an index', { skip: !reportsThreads() }, async t => {
  t.setTimeout(300_000)
  const peers = installedPeers()
  const args = 'bench --workloads at-size --records 300 --rounds 1 --json'.split(' ')
  const { code, out, err } = await runCli([...args, ...peers.flatMap(peer => ['--peer', peer])])
  t.equal(code, 0, err)
  const { figures } = JSON.parse(out) as { figures: { row: string; measure: string; store: string; value: Spread }[] }
  for (const name of ['stretto', ...peers]) {
    const own = figures.filter(({ store, value }) => store === name && value.median > 0)
    t.strictSame([...new Set(own.map(({ row }) => row))], atSizeWorkload.calls)
    t.strictSame(
      own.filter(({ row }) => row === 'build-busy').map(({ measure }) => measure),
      ['seconds', 'p50 of writes, ms', 'p99 of writes, ms']
    )
  }
})
