// Decides which servers of a peer its load generator calls. stretto's client finds its leader, so a peer must not pay
// for a detour through a follower. But followers can also relieve their leader, and only a trial shows what is better.
import type { Figures } from '../../runner/workload.ts'
import type { LoadJob } from './load.ts'

export type Route = 'leader' | 'all'

/** A generator assigns its connections to the returned endpoints in turn. */
export function routeEndpoints(endpoints: readonly string[], leader: number, route: Route, job: LoadJob): string[] {
  // Some clients would wait for minutes at a frozen server, which says nothing about the store's election.
  if (job.operation === 'failover') return endpoints.toSpliced(leader, 1)
  if (route === 'leader') return [endpoints[leader]!]
  // The writers of a watched key have the connection after those of the watchers.
  const position = job.watchers === undefined ? 0 : job.connections % endpoints.length
  return endpoints.toSpliced(leader, 1).toSpliced(position, 0, endpoints[leader]!)
}

/** Tries each route twice, in an order in which a drift of the machine's speed favours neither. */
export async function fastestRoute(job: LoadJob, figuresWith: (route: Route) => Promise<Figures>): Promise<Route> {
  if (job.connections === 1) return 'leader'
  const latency = job.watchers === undefined ? 'p50Ms' : 'deliveryP50Ms'
  const speeds = { leader: 0, all: 0 }
  for (const route of ['leader', 'all', 'all', 'leader'] as const) {
    const figures = await figuresWith(route)
    speeds[route] += 'inFlight' in job.pace ? figures['opsPerSecond']! : 1 / figures[latency]!
  }
  return speeds.all > speeds.leader ? 'all' : 'leader'
}
