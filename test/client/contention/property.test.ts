// Checks competing transactions on whole nodes, with fresh cases for each commit.
import { t } from 'tap'
import { runSeed } from '../../helpers/seeds.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'
import { checkContentionProperty } from './contention-property.ts'

const cases = Number(process.env['FC_RUNS'] ?? 24)

t.test('competing transactions are strictly serializable and all commit, also during partitions', async t => {
  const pipelinedRuns = await checkContentionProperty(runSeed, cases)
  t.ok(pipelinedRuns > 0, `${pipelinedRuns} runs have seen an uncommitted write`)
  reportCases(t, cases)
})
