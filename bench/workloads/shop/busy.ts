// The workload `busy`: what a busy application does to the pages of the other instances. The instance of the leader is
// first 90 % busy, and then blocked for 3 s, while visitors ask the other two. At last all three are 90 % busy.
import { timeMetric } from '../../runner/metric.ts'
import type { Sample } from '../../runner/workload.ts'
import { restAll, type Shop, shopWorkload } from './shop.ts'
import { figuresOfVisits, percentileOf, type VisitPlan, visit } from './visitors.ts'

const blockMs = 3_000

export const busyWorkload = shopWorkload(
  "Serves the same pages while the leader's application is busy. It needs a clone.",
  [
    timeMetric('p50Ms', 'median'),
    timeMetric('quietP50Ms', 'if none is busy'),
    timeMetric('allBusyP50Ms', 'if all are busy'),
    timeMetric('leaderBlockedMaxMs', 'slowest page beside a blocked leader')
  ],
  measureBusy
)

async function measureBusy(shop: Shop, plan: VisitPlan): Promise<Sample> {
  /** Ends all calculations. With Redis, the first instance takes the place of the leader. */
  const rest = async () => {
    const states = await restAll(shop)
    const index = Math.max(
      0,
      states.findIndex(({ isLeader }) => isLeader)
    )
    const others = { ...plan, ports: plan.ports.toSpliced(index, 1) }
    return { leader: shop.instances[index]!, others, term: Math.max(...states.map(({ term }) => term)) }
  }
  await visit({ ...plan, pauseMs: 0 })

  const first = await rest()
  const quiet = await visit(first.others)
  await first.leader.call('render')
  const leaderBusy = await visit(first.others)

  const second = await rest()
  const [blocked] = await Promise.all([
    visit({ ...second.others, durationMs: blockMs }),
    second.leader.call('block', blockMs)
  ])

  const third = await rest()
  await Promise.all(shop.instances.map(instance => instance.call('render')))
  const allBusy = await visit(plan)
  const last = await rest()

  const figures = {
    ...figuresOfVisits(leaderBusy, plan),
    quietP50Ms: percentileOf(quiet, 0.5),
    quietMaxMs: percentileOf(quiet, 1),
    leaderBusyP50Ms: percentileOf(leaderBusy, 0.5),
    leaderBlockedMaxMs: percentileOf(blocked, 1),
    leaderBlockedElections: third.term - second.term,
    allBusyP50Ms: percentileOf(allBusy, 0.5),
    allBusyMaxMs: percentileOf(allBusy, 1),
    allBusyElections: last.term - third.term,
    allBusyPages: allBusy.tookMs.length,
    allBusyFailedPages: allBusy.failed
  }
  return { figures, errors: quiet.failed + leaderBusy.failed + blocked.failed }
}
