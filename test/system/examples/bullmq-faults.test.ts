// The scripts of BullMQ on simulated nodes that crash and lose contact: no job is lost, and all nodes
// have the same state.
import { createRequire } from 'node:module'
import { pack } from 'msgpackr'
import { t } from 'tap'
import { packCommands, QueueMachine, unpackReplies } from '../../../examples/bullmq/machine.ts'
import { type SimProcess, simulate } from '../../../lib/sim/simulate.ts'

type Script = 'addStandardJob' | 'moveStalledJobsToWait' | 'moveToActive' | 'moveToFinished'

const scripts = createRequire(import.meta.url)('bullmq/dist/cjs/scripts/index.js') as Readonly<
  Record<Script, { readonly content: string; readonly keys: number }>
>
const prefix = 'bull:q:'
const lockMs = 300

/** Reply of a script, without the line ends. `keys` are named without their prefix. */
async function run(
  { client }: SimProcess,
  name: Script,
  keys: string,
  ...args: (string | number | Uint8Array)[]
): Promise<string> {
  const { content, keys: count } = scripts[name]
  const texts = args.map(arg => (arg instanceof Uint8Array ? Buffer.from(arg).toString('latin1') : String(arg)))
  const names = keys.split(' ').map(key => prefix + key)
  const answer = await client.propose(packCommands([['EVAL', content, String(count), ...names, ...texts]]))
  return unpackReplies(answer!)[0]!
}

async function addJobs(process: SimProcess): Promise<void> {
  const { now, random, running, sleep } = process
  while (running()) {
    const job = pack([prefix, '', 'name', now(), null, null, null, null, null, null])
    const keys = 'wait paused meta id completed delayed active events marker'
    await run(process, 'addStandardJob', keys, job, '{"a":1}', pack({ attempts: 0 })).catch(() => {})
    await sleep(random(20))
  }
}

async function work(process: SimProcess): Promise<void> {
  const { now, random, running, sleep } = process
  const token = `worker-${process.process}`
  while (running()) {
    try {
      const stalled = 'stalled wait active stalled-check meta paused marker events repeat'
      await run(process, 'moveStalledJobsToWait', stalled, 1000, prefix, now(), lockMs)
      const active = 'wait active prioritized events stalled limiter delayed paused meta pc marker'
      const reply = await run(process, 'moveToActive', active, prefix, now(), pack({ token, lockDuration: lockMs }))
      const [, id] = /\r\n\$\d+\r\n(\d+)\r\n:0\r\n:0\r\n$/.exec(reply) ?? []
      await sleep(random(40))
      if (id === undefined) continue
      const finished = `wait active prioritized events stalled limiter delayed paused meta pc completed ${id} metrics marker`
      const options = pack({ token, keepJobs: { count: -1 }, lockDuration: lockMs, attempts: 0, maxMetricsSize: '' })
      await run(process, 'moveToFinished', finished, id, now(), 'returnvalue', '1', 'completed', 0, prefix, options, '')
    } catch {
      // The lock ends, and another worker gets the job.
    }
  }
}

let completed = 0

/** Each job is in one place, and there are as many as ids. */
function noJobIsLost({
  machines
}: {
  readonly machines: readonly { query(question: Uint8Array): Uint8Array }[]
}): string | undefined {
  const counts = [
    ['GET', `${prefix}id`],
    ['LLEN', `${prefix}wait`],
    ['LLEN', `${prefix}active`],
    ['ZCARD', `${prefix}completed`]
  ]
  for (const { query } of machines) {
    const [ids = 0, waiting = 0, active = 0, done = 0] = unpackReplies(query(packCommands(counts))).map(reply =>
      Number(/[:\n](\d+)\r\n$/.exec(reply)?.[1] ?? 0)
    )
    completed = Math.max(completed, done)
    if (waiting + active + done !== ids)
      return `${ids} jobs: ${waiting} wait, ${active} are active, ${done} are completed`
  }
  return undefined
}

t.test('no job is lost when nodes crash and lose contact', async t => {
  const { violations } = await simulate({
    machine: () => new QueueMachine(),
    workload: process => (process.process === 1 ? addJobs(process) : work(process)),
    check: ['linearizable', 'same-state', noJobIsLost],
    faults: ['crash', 'partition', 'lost-writes'],
    nodes: 3,
    clients: 4,
    seed: Number(process.env['SIM_SEED'] ?? 1),
    seeds: Number(process.env['SIM_SEEDS'] ?? 1),
    duration: '5s',
    shrink: false
  })
  t.same(violations, [])
  t.ok(completed > 50, `${completed} jobs are completed`)
})
