// Job queues with real processes: workers that are killed and paused, and the command line.
import { type ChildProcess, spawn } from 'node:child_process'
import { t } from 'tap'
import { createQueue } from '../../lib/queue/queue.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { until } from '../helpers/time/awaited.ts'
import { root } from '../tools/runner/compile.ts'

const cluster = await RealCluster.startInProcess(t)
const db = cluster.client()

/** Signals itself while it holds a claim. A paused one tries to complete its jobs when it continues. */
const program = `
  import { connect } from 'stretto'
  import { createQueue } from 'stretto/queue'
  const [endpoints, signal] = process.argv.slice(1)
  const db = connect(endpoints.split(','), { timeout: '10m' })
  const done = db.sub('done/', 'json')
  let started = 0
  createQueue(db, 'work').work(async job => {
    if (++started === 10 && signal !== 'none') {
      await new Promise(resolve => process.send('signal', resolve))
      process.kill(process.pid, signal)
    }
    await job.complete(async tx => tx.in(done).put(job.id, ((await tx.in(done).get(job.id))?.value ?? 0) + 1))
  }, { concurrency: 4, ttl: '2s', attempts: 100, backoff: () => 0, onError: error => process.send(error.code) })
  process.on('disconnect', () => process.exit())`

t.test('killed and paused workers lose no job, and complete none twice', async t => {
  const messages = new Map<ChildProcess, unknown[]>()
  const start = (signal: string): ChildProcess => {
    const args = ['--input-type=module', '-e', program, cluster.endpoints.join(), signal]
    const child = spawn(process.execPath, args, { cwd: root, stdio: ['ignore', 'inherit', 'inherit', 'ipc'] })
    messages.set(child, [])
    t.teardown(() => void child.kill('SIGKILL'))
    return child.on('message', message => messages.get(child)!.push(message))
  }
  const said = (child: ChildProcess, message: string) =>
    until(`the message ${message}`, () => messages.get(child)!.includes(message))
  const queue = createQueue(db, 'work')
  await Promise.all(Array.from({ length: 80 }, (_, at) => queue.add(at)))
  const [killed, paused] = [start('SIGKILL'), start('SIGSTOP')]
  await Promise.all([said(killed, 'signal'), said(paused, 'signal')])
  start('none')
  await until('an empty queue', async () => Object.values(await queue.counts()).every(count => count === 0))
  paused.kill('SIGCONT')
  await said(paused, 'FENCED')
  const counts = (await db.range({ prefix: 'done/' }).toArray()).map(({ value }) => value)
  t.same(
    counts,
    Array.from({ length: 80 }, () => '1')
  )
})
