// Measures what the timers of a `jsonMachine` cost while they wait, and how fast they fire when all are due.
//
//   npx tsx bench/micro/timers.ts [timers, default 100000] [turns, default 5]
//
// One process has a single node and its client. Each rule only counts.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { jsonClient, jsonMachine, startNode, type TaskContext } from '../../lib/embedded/embed.ts'
import { timer } from '../../lib/machine/machine.ts'
import { ownCpuUs } from '../runner/host.ts'
import { forEachId, printSpread } from './tickets.ts'

const [count, turns] = [Number(process.argv[2] ?? 100_000), Number(process.argv[3] ?? 5)]
const idleSeconds = 3
const state = { expiry: timer<number>() }

class Holds {
  fired = 0

  apply([key, due]: [number, Date], context: TaskContext<typeof state>): void {
    context.state.expiry.at(key, due)
  }

  query(_question: null): number {
    return this.fired
  }
}

const figures = new Map<string, number[]>()
const note = (name: string, figure: number) => figures.set(name, [...(figures.get(name) ?? []), figure])

for (let turn = 0; turn < turns; turn++) {
  const dataDir = mkdtempSync(join(tmpdir(), 'stretto-bench-'))
  try {
    await measure(dataDir)
  } finally {
    rmSync(dataDir, { recursive: true })
  }
}
for (const [name, each] of figures) printSpread(name, each)

async function measure(dataDir: string): Promise<void> {
  const machine = jsonMachine(new Holds(), {
    state,
    timers: {
      expiry() {
        this.fired++
      }
    }
  })
  const options = { dataDir, machine, listen: '127.0.0.1:0', ballast: '0' }
  const first = await startNode(options)
  await first.ready()
  note('CPU time of an idle node without timers, ms per second', await idleMsPerSecond())
  const tomorrow = new Date(Date.now() + 86_400_000)
  await forEachId(0, count, key => jsonClient<Holds>(first).propose([key, tomorrow]))
  note('CPU time of an idle node with waiting timers, ms per second', await idleMsPerSecond())
  note('saved state, MB', machine.save().length / 1e6)
  await first.stop()

  // A pause makes all timers overdue, however long it takes to set them.
  const paused = await startNode({ ...options, pauseTasks: true })
  await forEachId(0, count, key => jsonClient<Holds>(paused).propose([key, new Date(0)]))
  await paused.stop()

  const node = await startNode(options)
  const [begunAt, begunUs] = [performance.now(), ownCpuUs()]
  while ((await jsonClient<Holds>(node).query(null)) < count) await sleep(20)
  note('time to fire all, s', (performance.now() - begunAt) / 1_000)
  note('CPU time to fire all, s', (ownCpuUs() - begunUs) / 1e6)
  await node.stop()
}

async function idleMsPerSecond(): Promise<number> {
  // The saves and the garbage of the last commands come first.
  await sleep(idleSeconds * 1_000)
  const begunUs = ownCpuUs()
  await sleep(idleSeconds * 1_000)
  return (ownCpuUs() - begunUs) / 1_000 / idleSeconds
}
