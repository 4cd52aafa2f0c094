// Prints what the commands of a script cause, read from stdin: npx tsx test/raft/scripts/run.ts < FILE.
import { readFileSync } from 'node:fs'
import { runScript } from '../../helpers/raft/script.ts'

console.log(runScript(readFileSync(0, 'utf8')).trimEnd())
