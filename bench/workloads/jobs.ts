// The workload `jobs`: how many jobs with an empty handler one worker completes, beside BullMQ on Redis.
import type * as BullMq from 'bullmq'
import { WrongAnswer } from '../runner/callers.ts'
import { countText, rateMetric } from '../runner/metric.ts'
import type { Case, Sample, Workload } from '../runner/workload.ts'
import { zoneCount } from '../runner/zones.ts'
import { type Deployment, deploymentFixture, type InstanceSettings } from '../systems/deployment.ts'
import { type EmbeddedSettings, embedStore } from '../systems/embedded.ts'
import { findClient, loadBuiltEntry, loadPackage } from '../systems/packages.ts'

/** A batch must be large enough that the slots are full for nearly all of its time. */
const jobsPerSlot = 100
const batchLengthMax = 5_000

export const jobsWorkload: Workload = {
  summary: 'Completes the jobs of a queue with one worker. Redis runs BullMQ.',
  options: ['duration', 'in-flight', 'no-thread'],
  peers: ['redis'],
  createInstance: () => new JobsInstance(),
  plan(settings) {
    const { durationMs = 2_000, rounds = 3, inFlight = [1, 64] } = settings
    if (settings.systems.includes('redis')) findClient('bullmq')
    return inFlight.map(
      (slots): Case<Deployment<JobsInstance>> => ({
        title: `a worker with ${countText(slots, 'slot')}`,
        parameters: { inFlight: slots },
        metrics: [rateMetric('jobsPerSecond', 'jobs/s')],
        processes: 'warm',
        fixture: deploymentFixture<JobsInstance>(settings),
        rounds,
        turnMs: 2 * durationMs,
        prepareMs: 2 * zoneCount * durationMs,
        async prepare({ instances }) {
          for (const instance of instances) await instance.call('run', slots, durationMs)
        },
        // A worker is faster beside the leader, so it moves on with each round.
        measure: ({ instances }, { round }) => instances[round % zoneCount]!.call('run', slots, durationMs)
      })
    )
  }
}

interface JobData {
  readonly number: number
  readonly text: string
}

interface MeasuredQueue {
  add(jobs: readonly JobData[]): Promise<unknown>
  /** Starts a worker. The returned function stops it, and resolves when its last jobs are completed. */
  work(concurrency: number, handle: (data: JobData) => void): () => Promise<void>
}

/** The benchmark calls these methods through a `RemoteObject`, beginning with `open`. */
class JobsInstance {
  #queue!: MeasuredQueue

  async open(settings: InstanceSettings): Promise<void> {
    this.#queue = settings.kind === 'stretto' ? await openStretto(settings) : openBullMq(settings.port)
  }

  /** A batch counts from its first job to its last, because a new worker of BullMQ must first connect. */
  async run(slots: number, durationMs: number): Promise<Sample> {
    const length = Math.min(batchLengthMax, jobsPerSlot * slots)
    let [added, completed, elapsedMs] = [0, 0, 0]
    for (; elapsedMs < durationMs; completed += length - 1) {
      const jobs = Array.from({ length }, () => ({ number: added++, text: 'x'.repeat(100) }))
      await this.#queue.add(jobs)
      const waiting = new Set(jobs.map(({ number }) => number))
      let begunAt: number | undefined
      elapsedMs += await new Promise<number>((resolve, reject) => {
        const stop = this.#queue.work(slots, ({ number }) => {
          if (!waiting.delete(number)) reject(new WrongAnswer('a job has run twice'))
          begunAt ??= performance.now()
          if (waiting.size > 0) return
          const tookMs = performance.now() - begunAt
          resolve(stop().then(() => tookMs))
        })
      })
    }
    return { figures: { jobsPerSecond: (1_000 * completed) / elapsedMs } }
  }
}

async function openStretto(settings: EmbeddedSettings): Promise<MeasuredQueue> {
  const { store } = await embedStore({ ...settings, options: { ...settings.options, timeout: '60s' } })
  const queue = loadBuiltEntry(settings.root, './queue').createQueue<JobData>(store.db, 'jobs')
  return {
    add: jobs => Promise.all(jobs.map(data => queue.add(data))),
    work(concurrency, handle) {
      const worker = queue.work(({ data }) => handle(data), { concurrency })
      return () => worker.stop()
    }
  }
}

function openBullMq(port: number): MeasuredQueue {
  const { Queue, Worker } = loadPackage(findClient('bullmq')) as typeof BullMq
  const connection = { host: '127.0.0.1', port, maxRetriesPerRequest: null }
  // Each call reports its own error.
  const queue = new Queue<JobData>('jobs', { connection }).on('error', () => {})
  return {
    add: jobs => queue.addBulk(jobs.map(data => ({ name: 'job', data, opts: { removeOnComplete: true } }))),
    work(concurrency, handle) {
      const worker = new Worker<JobData>('jobs', async () => {}, { connection, concurrency })
      worker.on('completed', ({ data }) => handle(data))
      return () => worker.close()
    }
  }
}
