// Decides which servers of a peer its load generator calls. stretto's client finds its leader, so a peer must not pay
// for a detour through a follower. But followers can also relieve their leader, and only a trial shows what is better.
import type { Sample } from '../../runner/workload.ts'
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

/** Tries each route for half a turn, twice, in an order in which a drift of the machine's speed favours neither. */
export async function fasterRoute<Choice>(
  job: LoadJob,
  routes: readonly [Choice, Choice],
  run: (trial: LoadJob, route: Choice) => Promise<Sample>
): Promise<Choice> {
  const trial = { ...job, leadInMs: job.leadInMs / 2, durationMs: job.durationMs / 2 }
  const latency = job.watchers === undefined ? 'p50Ms' : 'deliveryP50Ms'
  const speeds: [number, number] = [0, 0]
  for (const at of [0, 1, 1, 0] as const) {
    const { figures } = await run(trial, routes[at])
    speeds[at] += 'inFlight' in job.pace ? figures['opsPerSecond']! : 1 / figures[latency]!
  }
  return routes[speeds[1] > speeds[0] ? 1 : 0]
}
