// Makes one visit of a worker to a group, and lets a test act between its read and its commit.
import { JobTable } from '../../../lib/queue/store/job-table.ts'
import { readGroups } from '../../../lib/queue/worker/group-state.ts'
import { planVisit } from '../../../lib/queue/worker/group-visit.ts'
import { newWorkerStem, register } from '../../../lib/queue/worker/registration.ts'
import type { SimQueue } from './sim-queues.ts'

export function jobTableOf({ db }: SimQueue): JobTable {
  return new JobTable(db.namespace('\0jobqueue\0jobs\0').internals.raw)
}

/** Claims the first `count` jobs of the group `g`, and never runs them. Returns whether the visit was applied. */
export async function visitGroup(q: SimQueue, count: number, meanwhile?: () => Promise<unknown>): Promise<boolean> {
  const jobs = jobTableOf(q)
  const visit = async (): Promise<boolean> => {
    const registration = await register(jobs, newWorkerStem(jobs), 1, {
      ttl: 3_600_000,
      signal: new AbortController().signal
    })
    const [state] = await readGroups(jobs, ['g'], 9)
    const selection = planVisit(state!, state!.line.slice(0, count), jobs.stamp())
    await meanwhile?.()
    return selection !== null && (await jobs.claim([selection], registration, false))[0] !== null
  }
  return await q.sim.end(visit())
}
