// Divides the scenarios between each run of CI and its rotation.

/** The beginnings of the names of the required scenarios. They take a CPU minute, and reach into each group. */
export const requiredScenarios: readonly string[] = Object.entries({
  calls: 'machine store-beside-leader store-near',
  chains: 'lock-among-clients ready worker-beside-leader',
  contention: 'burst few-slow hung slow',
  failovers: 'five-nodes kill region-at',
  floods: 'cheap costly-from-1 distance-falls far-watch overload-by-40 threefold',
  indexes: 'collection-near-writes collection-far-writes machine-far',
  reads: '64-callers beside leases near-node',
  tasks: 'busy culprit-of culprit-timer every-mail ten two'
}).flatMap(([group, starts]) => starts.split(' ').map(start => `${group}/${start}`))

export function partOfScenario(name: string): 'required' | 'rotating' {
  return requiredScenarios.some(start => name.startsWith(start)) ? 'required' : 'rotating'
}
