// The workload `gap`: each round kills the leader while callers write, and takes the longest pause between two answers.
import { setTimeout as sleep } from 'node:timers/promises'
import { timeMetric } from '../../runner/metric.ts'
import type { Case, WorkloadSettings } from '../../runner/workload.ts'
import type { KeyValueStore } from '../../systems/key-value-store.ts'
import type { LoadWorkload } from '../../systems/loads/load.ts'
import { putOperation } from './calls.ts'
import { jobOf, keyValueOptions, type LoadShape, loadCase, replicatedPeers, shapesOf } from './cases.ts'

/** The time of the kill within a turn. */
export const killAfterMs = 500
/** The pending calls of stretto end a pause that outlasts the turn, so its turns can be short. */
const ownTurnMs = 1_500
/** The generator of a peer sees only what happens within the turn, which must suffice for the slowest election. */
const peerTurnMs = 15_000
const recoveryMs = 1_500

export const gapWorkload: LoadWorkload = {
  summary: 'Kills the leader during puts, and measures the pause of their answers.',
  options: keyValueOptions,
  peers: replicatedPeers.filter(peer => peer !== 'etcd-api'),
  operation: putOperation,
  plan: settings => shapesOf(settings, [16], [1]).map(shape => caseOf(settings, shape))
}

function caseOf(settings: WorkloadSettings, shape: LoadShape): Case<KeyValueStore> {
  const kills = settings.kills ?? settings.rounds ?? 5
  const turnsMs = settings.systems.map((name): number => (name in settings.builds ? ownTurnMs : peerTurnMs))
  return {
    ...loadCase(settings, { ...shape, operation: 'put' }, false),
    metrics: [timeMetric('pauseMs', 'pause')],
    rounds: kills,
    turnMs: recoveryMs + turnsMs.reduce((sum, ms) => sum + ms) / turnsMs.length,
    async measure(store, turn) {
      const { servers } = store
      const leader = await servers.findLeader()
      let killed = Promise.resolve()
      const job = { ...jobOf(settings, shape, turn), durationMs: store.nodes === null ? peerTurnMs : ownTurnMs }
      const sample = await store.run(job, () => {
        killed = sleep(killAfterMs).then(() => servers.kill(leader))
      })
      await killed
      await servers.recover(leader)
      store.forgetWarmUp()
      return { ...sample, figures: { ...sample.figures, kills }, percentiles: [] }
    }
  }
}
