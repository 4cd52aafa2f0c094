// Measures what a process spends until its first write: with `startStore`, and with ioredis and BullMQ, in turn.
//
//   npm run build && npx tsx bench/start-cost.ts --redis PORT [--turns 15]
//
// Each start is a new process, and each store has a new directory. The figures include Node's own start, and leave out
// the Redis server. Prints one JSON line for each system and way to load it: medians, and the ratio of its CPU time to
// that of Redis's clients in the same turn, as median and range.
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { medianOf, rounded } from './measure.ts'

interface StartCost {
  readonly cpuMs: number
  readonly residentMiB: number
}

const { values: options } = parseArgs({
  options: { redis: { type: 'string' }, turns: { type: 'string', default: '15' } }
})
const turns = Number(options.turns)
if (!/^\d+$/.test(options.redis ?? '') || !Number.isInteger(turns) || turns < 1) {
  console.error('give the port of a Redis server on this machine with --redis, and at least one turn')
  process.exit(2)
}

const withStore = (thread: boolean): string => `
  const { startStore } = await load('stretto/node')
  const store = await startStore({ dataDir: process.argv[1], listen: '127.0.0.1:0', ballast: '0', thread: ${thread} })
  await store.db.put('start-cost', 'value')`
const programs = {
  redis: `
    const { Queue } = await load('bullmq')
    const { Redis } = await load('ioredis')
    await new Queue('start-cost', { connection: new Redis(${options.redis}, '127.0.0.1') }).add('job', 'value')`,
  stretto: withStore(true),
  'stretto without a thread': withStore(false)
}
/** The clients of Redis take much longer to import than to require. */
const loaders = {
  import: 'name => import(name)',
  require: "process.getBuiltinModule('node:module').createRequire(import.meta.url)"
}

for (const [loader, code] of Object.entries(loaders)) {
  const measureAll = (): StartCost[] =>
    Object.values(programs).map(program => measure(`const load = ${code}${program}`))
  const costs = Array.from({ length: turns }, measureAll)
  for (const [at, system] of Object.keys(programs).entries()) {
    const ratios = costs.map(turn => rounded(turn[at]!.cpuMs / turn[0]!.cpuMs, 2))
    const figures = {
      cpuMs: Math.round(medianOf(costs.map(turn => turn[at]!.cpuMs))),
      residentMiB: Math.round(medianOf(costs.map(turn => turn[at]!.residentMiB))),
      cpuRatio: medianOf(ratios),
      range: [Math.min(...ratios), Math.max(...ratios)]
    }
    console.log(JSON.stringify({ loader, system, ...figures }))
  }
}

function measure(program: string): StartCost {
  const report = `
    const { user, system } = process.cpuUsage()
    console.log(JSON.stringify({ cpuMs: (user + system) / 1000, residentMiB: process.memoryUsage.rss() / 2 ** 20 }))
    process.exit()`
  const directory = mkdtempSync(join(tmpdir(), 'stretto-start-'))
  try {
    const args = ['--input-type=module', '--eval', program + report, directory]
    const cwd = fileURLToPath(new URL('..', import.meta.url))
    return JSON.parse(execFileSync(process.execPath, args, { cwd, encoding: 'utf8' })) as StartCost
  } finally {
    rmSync(directory, { recursive: true, force: true })
  }
}
