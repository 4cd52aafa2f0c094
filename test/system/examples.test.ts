// All examples run against a real cluster and print the expected lines.
import { spawn } from 'node:child_process'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'
import { withoutStartProgress } from '../helpers/start-progress.ts'
import { compile, root } from '../tools/runner/compile.ts'

const said: Readonly<Record<string, string>> = {
  'configuration.ts': `web shows 20 rows
ignored: the value of 'config/web' cannot be decoded
web shows 20 rows
web shows 50 rows
refused: pageSize: at least 1
`,
  'job-queue.ts': `Error: the printer is out of paper
totals: 11 22 33
`,
  'leader-election.ts': '',
  'rate-limiter.ts': `admitted: 5 of 8
another user: true
a second later: true
`,
  'service-discovery.ts': `mail is served at 10.0.0.1:25, 10.0.0.2:25
mail is served at 10.0.0.2:25
`,
  'undo.ts': `deleted: 2 left: 2
before: bread 1, cake 6, soup 4
back: cake
now: 4 2 6
`,
  'web-application.ts': `n1: visit 1
n2: visit 2
n3: visit 3
n1 is stopped
n2: visit 4
n3: visit 5
`,
  'webhooks.ts': `ada: delivered, delivered, delivered after 5 requests
bob: delivered, delivered, delivered after 3 requests
eve: failed, failed after 4 requests
eve: delivered, delivered after 6 requests
after the clean-up: 0 events, { waiting: 0, delayed: 0, active: 0, dead: 0 }
`
}

function run(
  program: string,
  endpoints: string,
  port: number
): Promise<{ readonly code: number | null; readonly out: string }> {
  return new Promise((resolve, reject) => {
    const env = { ...process.env, STRETTO_ENDPOINTS: endpoints, PORT: String(port) }
    const child = spawn(process.execPath, [program], { cwd: root, env })
    let out = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.setEncoding('utf8').on('data', (text: string) => {
        out += text
      })
    }
    child.on('error', reject)
    child.on('close', code => resolve({ code, out: withoutStartProgress(out) }))
  })
}

t.test('every example runs and cleans up', async t => {
  const files = readdirSync(join(root, 'examples')).filter(name => name.endsWith('.ts'))
  t.same(files.toSorted(), Object.keys(said))
  const endpoints = (await RealCluster.startInProcess(t)).endpoints.join()
  const { directory: programs } = await compile(files.map(file => `examples/${file}`))
  for (const file of files) {
    const program = join(programs, 'examples', file.replace(/ts$/, 'js'))
    const { code, out } = await run(program, endpoints, await freeBasePort())
    t.equal(code, 0, out)
    if (file === 'leader-election.ts') {
      t.match(out, /^(ada|bob) leads\n\1 works, and the store agrees: true\n\1 resigns\n(ada|bob) leads\n\2 works/)
      t.match(out, /seen by others: ada and bob\n$/)
    } else t.equal(out, said[file])
  }
  const left = await runCommand([
    'get',
    '',
    '--range-end',
    '\u{10ffff}',
    '--keys-only',
    '-o',
    'value',
    '--endpoints',
    endpoints
  ])
  t.match(left.out, /^(rate\/\S+\n)*$/, 'but what goes by itself')
})
