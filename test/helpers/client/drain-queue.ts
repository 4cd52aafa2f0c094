// Runs the jobs of a queue until none is due.
import type { JobQueue } from '../../../lib/queue/queue.ts'
import { until } from '../time/awaited.ts'

/** Runs all due jobs, and returns their data. */
export async function drain(queue: JobQueue<string>): Promise<string[]> {
  const done: string[] = []
  const worker = queue.work(job => void done.push(job.data))
  await until('no due job', async () => {
    const { waiting, active } = await queue.counts()
    return waiting + active === 0
  })
  await worker.stop()
  return done
}
