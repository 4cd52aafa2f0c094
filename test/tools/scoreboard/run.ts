// `npm run scoreboard` (docs/internals/scoreboard.md). The simulator runs much faster compiled than under tsx.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { withMutant } from '../mutants/compile-mutant.ts'
import type { Patch } from '../mutants/mutant.ts'
import { simulatorFlags } from '../runner/compiler-flags.ts'

/** A tick also lets all promise callbacks run, and saves a system call for each event. No scenario waits for I/O. */
const withoutEventLoop: Patch = {
  file: 'lib/sim/world/drain-promises.ts',
  find: 'setImmediate(resolve)',
  replace: 'process.nextTick(resolve)'
}

const flags = ['--single-threaded-gc', '--max-semi-space-size=64', ...simulatorFlags]

await withMutant(['test/tools/scoreboard/main.ts'], [withoutEventLoop], async program => {
  const child = spawn(process.execPath, [...flags, program, ...process.argv.slice(2)], { stdio: 'inherit' })
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => child.kill(signal))
  const [code] = (await once(child, 'exit')) as [number | null]
  process.exitCode = code ?? 1
})
