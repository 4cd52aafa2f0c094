// The library changes nothing in the process of an application, except what docs/develop/process.md lists.
import { execFile } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { promisify } from 'node:util'
import { t } from 'tap'
import { compileProgram } from '../../tools/runner/compile.ts'

t.test('globals, prototypes, process, environment and shared packages', async t => {
  const program = await compileProgram('test/helpers/package/process-footprint.ts')
  // The program ends by itself, or this call fails: nothing keeps a process alive after close and stop.
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--no-deprecation', program, t.testdir({})], {
    timeout: 120_000
  })
  t.equal(stderr, '')
  t.strictSame(JSON.parse(stdout), {
    changes: {
      'import the client': [],
      'import the rest': ['globalThis.Symbol(stretto.startedNodes)'],
      'run a node and a client': [],
      'skip requests in a rate limit': ['subscription to finished responses'],
      stop: []
    },
    waitingTimers: 0,
    isOutputKept: true
  })
  const manual = readFileSync(new URL('../../../docs/develop/process.md', import.meta.url), 'utf8')
  for (const name of ['stretto.startedNodes', 'http.server.response.finish']) t.match(manual, name)
})
