// A node whose process has no free file descriptor waits, says why, and returns with all its data.
import { execFile, spawnSync } from 'node:child_process'
import { promisify } from 'node:util'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'

const skip = spawnSync('prlimit').status !== 0 && 'needs prlimit'

const application = `
  import { closeSync, openSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { startStore } from 'stretto/node'

  const store = await startStore(JSON.parse(process.env.STORE_OPTIONS))
  await store.db.increment('count')
  const taken = []
  const writes = []
  while (!['waiting-for-descriptors', 'ended'].includes(store.status().phase)) {
    writes.push(store.db.increment('count'))
    await sleep(50)
    try {
      for (;;) taken.push(openSync('/dev/null'))
    } catch {}
  }
  const { reasons } = store.status()
  for (const descriptor of taken) closeSync(descriptor)
  await Promise.all(writes)
  const missing = writes.length + 1 - Number((await store.db.get('count')).value)
  console.log(JSON.stringify({ reasons, missing }))
  await store.stop()`

for (const thread of [false, true]) {
  t.test(`an embedded store outlasts a shortage ${thread ? 'in its own' : 'in the main'} thread`, { skip }, async t => {
    const cluster = { n1: `127.0.0.1:${(await freePorts(1))[0]}` }
    const options = { id: 'n1', cluster, dataDir: directoryOf(t), ballast: '0', timeout: '2m', thread }
    const { stdout } = await promisify(execFile)(
      'prlimit',
      ['--nofile=256', process.execPath, '--input-type=module', '--eval', application],
      { env: { STORE_OPTIONS: JSON.stringify(options) }, timeout: 180_000 }
    )
    const reasons = ['too many files are open, and the node is waiting for free file descriptors']
    t.strictSame(JSON.parse(stdout), { reasons, missing: 0 })
  })
}
