// Runs the scoreboard with all scenarios and their record. `run.ts` compiles and starts this program.
import { printLine } from '../../../bin/support/output/print.ts'
import { recordFile } from './record.ts'
import { scenarios } from './scenarios/all.ts'
import { runScoreboard } from './scoreboard.ts'

try {
  const hasPassed = await runScoreboard(process.argv.slice(2), { scenarios, recordFile, print: printLine })
  process.exitCode = hasPassed ? 0 : 1
} catch (error) {
  console.error((error as Error).message)
  process.exitCode = 2
}
