// Runs the scripts `*.txt` of this directory, and compares their output with the file. UPDATE=1 writes the files.
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { t } from 'tap'
import { runScript } from '../../helpers/raft/script.ts'

const directory = fileURLToPath(new URL('.', import.meta.url))

for (const name of readdirSync(directory)
  .filter(name => name.endsWith('.txt'))
  .toSorted()) {
  t.test(name.slice(0, -4).replaceAll('_', ' '), async t => {
    const script = readFileSync(directory + name, 'utf8')
    const result = runScript(script)
    if (process.env['UPDATE'] === '1') writeFileSync(directory + name, result)
    else t.equal(result, script)
  })
}
