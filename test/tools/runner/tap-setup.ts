// `npx tap` loads this before a test file, so that the test runs under the same conditions as with `npm test`.
import { createRequire } from 'node:module'
import { isMainThread } from 'node:worker_threads'
import { guardEmptyPatterns } from './empty-patterns.ts'
import { leavePromisesAlone } from './promise-hooks.ts'
import { removeDirectoriesLast } from './teardown-order.ts'

if (isMainThread) {
  // tap would load its compiler and its instrumentation into every process that a test starts, including the nodes.
  const onSpawn = createRequire(import.meta.url)('process-on-spawn') as { removeAllListeners(): void }
  onSpawn.removeAllListeners()
  delete process.env['NODE_OPTIONS']
  process.execArgv = []

  if (process.argv[1]?.endsWith('.test.ts')) {
    leavePromisesAlone()
    guardEmptyPatterns()
    const [fc, { runSeed }] = await Promise.all([import('fast-check'), import('../../helpers/seeds.ts')])
    fc.configureGlobal({ seed: runSeed })
    removeDirectoriesLast((await import('tap')).t)
  }
}
