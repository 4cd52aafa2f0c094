// The workload `pages`: what a page with a session costs a web application. It measures three pages in a new shop: one
// that changes its session while the processes are new, the same page warm, and one that only reads its session.
import { mainThreadCpuUsOf, startCostMeter } from '../../runner/host.ts'
import { costMetric, timeMetric } from '../../runner/metric.ts'
import type { Sample } from '../../runner/workload.ts'
import { restAll, type Shop, shopWorkload } from './shop.ts'
import { figuresOfVisits, percentileOf, type VisitPlan, type Visits, visit } from './visitors.ts'

export const pagesWorkload = shopWorkload(
  'Serves pages with sessions from three instances of Express. It needs a clone.',
  [
    timeMetric('p50Ms', 'median'),
    costMetric('warmCpuMs', 'CPU time'),
    costMetric('warmMainThreadMs', "of the application's thread"),
    costMetric('coldCpuMs', 'of new processes'),
    costMetric('readCpuMs', 'of a page that only reads'),
    costMetric('endResidentMiB', 'memory', 'MiB')
  ],
  measurePages
)

async function measurePages(shop: Shop, plan: VisitPlan): Promise<Sample> {
  const figures: Record<string, number> = {}
  const mainThreadMs = (): number => mainThreadCpuUsOf(shop.instances.map(({ pid }) => pid)) / 1_000
  const measure = async (name: string, page: VisitPlan['page']): Promise<Visits> => {
    const [readCost, mainBefore] = [startCostMeter(shop.pids), mainThreadMs()]
    const visits = await visit({ ...plan, page })
    figures[`${name}CpuMs`] = readCost().cpuMs / visits.tookMs.length
    figures[`${name}MainThreadMs`] = (mainThreadMs() - mainBefore) / visits.tookMs.length
    figures[`${name}P50Ms`] = percentileOf(visits, 0.5)
    return visits
  }
  const residentMiB = async () => Math.max(...(await restAll(shop)).map(({ rssBytes }) => rssBytes)) / 2 ** 20

  figures['startResidentMiB'] = await residentMiB()
  const cold = await measure('cold', 'change')
  const warmUp = await visit({ ...plan, pauseMs: 0 })
  const warm = await measure('warm', 'change')
  const read = await measure('read', 'read')
  figures['pagesBeforeWarm'] = cold.tookMs.length + warmUp.tookMs.length
  figures['endResidentMiB'] = await residentMiB()
  return {
    figures: { ...figuresOfVisits(warm, plan), ...figures },
    errors: cold.failed + warmUp.failed + warm.failed + read.failed
  }
}
