// A worker reads ahead while its reads are slow, so it changes between both ways to claim jobs.
import { createQueue } from '../../../../lib/queue/queue.ts'
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const queue = createQueue(await testbed.connect('B'), 'jobs')
    const jobs = countTo(100)
    await Promise.all(jobs.map(job => queue.add(job)))
    const events: unknown[] = []
    await within(70, async () => {
      const worker = queue.work(({ data }) => void events.push(data), {
        concurrency: 4,
        onError: error => events.push(error)
      })
      await testbed.until(() => events.length >= jobs.length)
      await worker.stop()
    })
    checkResult('the runs and errors', events, jobs)
    checkResult('the jobs that are left', await queue.counts(), { waiting: 0, delayed: 0, active: 0, dead: 0 })
  })
}
