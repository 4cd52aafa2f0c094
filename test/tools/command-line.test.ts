// What the tools answer to an option that they do not have.
import { execFile } from 'node:child_process'
import { t } from 'tap'

const tools = { chaos: 'chaos/run', deploys: 'deploys', model: 'model/run', restores: 'restores' }

for (const [name, file] of Object.entries(tools))
  t.test(`npm run ${name} refuses an unknown option in one line`, async t => {
    const result = await new Promise(resolve =>
      execFile(process.execPath, ['--import', 'tsx', `test/tools/${file}.ts`, '--nope'], (error, stdout, stderr) =>
        resolve([error?.code, stdout, stderr])
      )
    )
    t.strictSame(result, [2, '', `Unknown option '--nope': npm run ${name} -- --help lists the options\n`])
  })
