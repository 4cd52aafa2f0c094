// The thread that merges tables, where it cannot start or fails.
import { syncBuiltinESMExports } from 'node:module'
import workerThreads from 'node:worker_threads'
import { t } from 'tap'
import { JobThread } from '../../../lib/storage/files/job-thread.ts'
import { type Job, type JobResult, type JobRunner, noResult } from '../../../lib/storage/lsm/jobs.ts'
import { promised } from '../../state/kv/harness.ts'

function threadWith(code: string) {
  const reasons: string[] = []
  const fallbackJobs: Job[] = []
  const fallback = (reason: Error): JobRunner => {
    reasons.push(reason.message)
    return {
      run: (job, done) => {
        fallbackJobs.push(job)
        setImmediate(() => done(null, noResult))
      },
      close: done => void setImmediate(done)
    }
  }
  const thread = new JobThread({ code, path: 'unused', fallback })
  const run = (job: Job): Promise<JobResult> => promised(done => thread.run(job, done))
  const close = (): Promise<void> => new Promise(resolve => thread.close(resolve))
  return { thread, run, close, reasons, fallbackJobs }
}

const removal: Job = { kind: 'remove', tables: [] }

t.test('the jobs run without a thread if the system refuses to start one', async t => {
  const { Worker } = workerThreads
  const set = (value: unknown): void => {
    Object.assign(workerThreads, { Worker: value })
    syncBuiltinESMExports()
  }
  t.teardown(() => set(Worker))
  set(function refuse() {
    throw new Error('Worker initialization failure: EAGAIN')
  })
  const { run, close, reasons, fallbackJobs } = threadWith('')
  await run(removal)
  await run(removal)
  await close()
  t.same(reasons, ['Worker initialization failure: EAGAIN'])
  t.equal(fallbackJobs.length, 2)
})

t.test('a job keeps its rows if the thread ends while it loads', async t => {
  const { run, close, reasons, fallbackJobs } = threadWith("throw new Error('it is broken')")
  const chunk = new Uint8Array(8)
  await run({ kind: 'write', rows: { chunks: [chunk] } } as never)
  await close()
  t.same([reasons, fallbackJobs.length, chunk.length], [['it is broken'], 1, 8])
})

t.test('a thread that fails in a job is replaced, and messages of Node are ignored', async t => {
  const { run, close, reasons } = threadWith(`
    const { parentPort, workerData: { port } } = require('node:worker_threads')
    parentPort.postMessage({ 'watch:require': [] })
    port.on('message', ({ tables }) => tables.length > 0 ? process.exit(3) : port.postMessage({ result: { tables } }))
    port.postMessage('loaded')`)
  await t.rejects(run({ kind: 'remove', tables: [1] }), { message: 'it has exited with code 3' })
  t.same(await run(removal), { tables: [] })
  await close()
  t.same(reasons, [])
})

t.test('a close during the start of the thread abandons the job', async t => {
  const { thread, close, reasons } = threadWith('')
  thread.run(removal, () => t.fail('no answer comes after the close'))
  await close()
  t.same(reasons, [])
})

t.test('a lack of descriptors fails the job, and is no reason to work without a thread for good', async t => {
  const { run, close, reasons } = threadWith("throw new Error('Worker initialization failure: EMFILE')")
  await t.rejects(run(removal), { message: /EMFILE/ })
  await close()
  t.same(reasons, [])
})

t.test('the progress of a job is reported before its result', async t => {
  const { thread, close } = threadWith(`
    const { port } = require('node:worker_threads').workerData
    port.on('message', () => ['progressed', 'progressed', { result: {} }].forEach(each => port.postMessage(each)))
    port.postMessage('loaded')`)
  let reports = 0
  await promised<JobResult>(done => thread.run(removal, done, () => reports++))
  await close()
  t.equal(reports, 2)
})
