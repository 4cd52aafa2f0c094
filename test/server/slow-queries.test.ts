// How a node tells a slow query from a pause of its process, and which other queries it still answers.
import { t } from 'tap'
import { hasComputed } from '../../lib/base/env.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { SlowQueries } from '../../lib/server/clients/slow-queries.ts'
import type { StateMachine } from '../../lib/state/state-machine.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

function node() {
  const time = new VirtualTime()
  const lines: string[] = []
  let cpuMs = 0
  const queries = new SlowQueries({ ...time.env('node'), cpuMs: () => cpuMs }, line => void lines.push(line))
  /** The client leaves during the run. The machine answers with a buffer that it then reuses. */
  const ask = (question: number, ms: number, computedMs = ms): string => {
    let [outcome, isClosed] = ['', false]
    const buffer = Buffer.from('answered')
    queries.run(
      {
        question: Uint8Array.of(question),
        machine: {} as StateMachine,
        abandoned: () => null,
        isClosed: () => isClosed
      },
      answered => {
        time.now += ms
        cpuMs += computedMs
        isClosed = true
        time.env('node').defer(() => {
          answered(null, buffer)
          buffer.fill(0)
        })
      },
      (error, answer) => void (outcome = error === null ? Buffer.from(answer).toString() : 'refused')
    )
    time.until(() => outcome !== '')
    return outcome
  }
  return { ask, lines }
}

t.test('each query with a lost answer is refused and logged, but no other and no short one', async t => {
  const { ask, lines } = node()
  t.strictSame([ask(1, 4_000), ask(2, 3_000, 375), ask(3, 999)], ['answered', 'answered', 'answered'])
  t.strictSame([ask(1, 0), ask(2, 0), ask(3, 0), ask(4, 0)], ['refused', 'refused', 'answered', 'answered'])
  t.equal(lines.length, 2)
  t.match(lines[0], /^a query has blocked the node for 4 ?s, .*: divide its work$/)
})

t.test('a client may just have exited during a run that others would await, so only the second one counts', async t => {
  const { ask } = node()
  t.strictSame(
    [ask(1, 2_999), ask(1, 0), ask(1, 1_000), ask(1, 1_000)],
    ['answered', 'answered', 'answered', 'answered']
  )
  t.equal(ask(1, 0), 'refused')
})

t.test('pauses of the process refuse no query, but two slow waits of the same query in a row do', async t => {
  const { ask, lines } = node()
  for (const ms of [5_000, 50, 5_000, 50, 5_000]) t.equal(ask(1, ms, 50), 'answered')
  t.strictSame(lines, [])
  t.strictSame([ask(1, 5_000, 50), ask(1, 0)], ['answered', 'refused'])
})

t.test('a real process counts its work as CPU time, but not a wait', async t => {
  const env = realEnv()
  const wait = (ms: number): unknown => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  const before = process.cpuUsage()
  while (process.cpuUsage(before).user < 20_000);
  const cpuMs = env.cpuMs!()
  const begun = process.cpuUsage()
  while (process.cpuUsage(begun).user < 30_000);
  wait(50)
  t.ok(hasComputed(env, cpuMs, 100))
  const { user, system } = process.cpuUsage(before)
  t.ok(env.cpuMs!() - cpuMs <= (user + system) / 1_000)
})
