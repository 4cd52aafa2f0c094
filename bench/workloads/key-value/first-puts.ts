// The workload `first-puts`: the first seconds of new servers and a new client, without any warm-up.
import type { Case, Workload } from '../../runner/workload.ts'
import type { KeyValueStore } from '../../systems/key-value-store.ts'
import { putWorkload } from './calls.ts'
import { jobOf, keyValueOptions, loadCase, shapesOf } from './cases.ts'

export const firstPutsWorkload: Workload = {
  summary: 'Makes puts in the first seconds after a start.',
  options: [...keyValueOptions, 'rate'],
  // ZooKeeper's load generator always warms up.
  peers: putWorkload.peers.filter(peer => peer !== 'zookeeper'),
  plan: settings =>
    shapesOf({ ...settings, workload: 'put' }, [1], [1]).map(
      (shape): Case<KeyValueStore> => ({
        ...loadCase(settings, shape, false),
        processes: 'new',
        startsEachRound: true,
        prepare: async () => {},
        measure: (store, turn) => store.run({ ...jobOf(settings, shape, turn), leadInMs: 0 })
      })
    )
}
