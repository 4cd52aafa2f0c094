// A counter as a defined machine. Each command depends on the one before it, so any changeset on a wrong state shows.
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { defineMachine, effect, table, timer } from '../../../lib/machine/machine.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import type { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

export const counter = defineMachine({
  state: { counts: table<number>(), owners: table<string>(), alarm: timer(), mail: effect<string>() },
  commands: {
    add({ state: { counts, owners } }, { id, bytes = 0 }: { id: string; bytes?: number }) {
      const count = (counts.get('all') ?? 0) + 1
      counts.set('all', count)
      owners.set('count', id.padEnd(bytes))
      return count
    },
    claim({ state: { owners, mail }, refuse }, name: string) {
      if (owners.get('prize') !== undefined) throw refuse('TAKEN')
      owners.set('prize', name)
      mail(name)
    },
    remind: ({ state }, { name, ms }: { name: string; ms: number }) => state.alarm.after(name, ms)
  },
  queries: {
    count: ({ state }) => state.counts.get('all') ?? 0,
    due: ({ state }, name: string) => state.alarm.get(name)
  },
  timers: { alarm: ({ state }, name) => void state.mail(name) }
})

/** Lets clients send bursts of commands without waiting for their answers. Returns the acknowledged counts. */
export async function addInBursts(
  scene: DefinedScenario<typeof counter>,
  clients: number,
  bursts: number
): Promise<number[]> {
  const caller = new SimulatedCaller(scene.cluster, 0)
  const connected = Array.from({ length: clients }, () => scene.connect())
  const calls: Promise<number[]>[] = []
  for (let burst = 0; burst < bursts; burst++) {
    const { call } = connected[caller.random.below(clients)]!
    for (let left = caller.random.below(4); left >= 0; left--)
      calls.push(call.add({ id: `${burst} ${left}` }).then(count => [count], noCounts))
    await caller.sleep(caller.random.below(4))
  }
  return (await Promise.all(calls)).flat()
}

function noCounts(error: unknown): number[] {
  if (error instanceof StrettoError) return []
  throw error
}
