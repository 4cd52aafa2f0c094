// In the packed program a node writes and merges its state in a separate thread, and a store may have another.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from 'tap'
import { connectOnly } from '../../helpers/client/single-node-client.ts'
import { NodeProcess } from '../../helpers/cluster/real-cluster.ts'
import { FreshProject } from '../../helpers/package/fresh-project.ts'
import { eventually } from '../../helpers/time/real-time.ts'

t.test('the thread has its code in any place', async t => {
  const project = await FreshProject.create(t)
  const preload = project.write(
    'threads.mjs',
    `import { syncBuiltinESMExports } from 'node:module'
     import threads from 'node:worker_threads'
     threads.Worker = class extends threads.Worker {
       constructor(...options) {
         super(...options)
         this.once('online', () => process.stderr.write('a thread runs\\n'))
       }
     }
     syncBuiltinESMExports()`
  )
  const launcher = join(project.directory, 'node_modules/stretto/bin/stretto.js')
  const ownFlags = ['--id', 'n1', '--data-dir', join(project.directory, 'data'), '--listen', '127.0.0.1:0']
  const node = new NodeProcess([...ownFlags, '--ballast', '0'], [`--import=${pathToFileURL(preload).href}`, launcher])
  t.teardown(() => node.kill())
  const { address } = await node.ready()
  const client = connectOnly(String(address))
  t.teardown(() => client.close())
  await client.put('key', 'value')
  t.ok(await eventually(() => /^a thread runs$/m.test(node.err)))
  t.match(await node.stop(), { code: 0 })
})

t.test(
  'LevelDB stays loaded after the thread of a store has ended',
  { skip: process.platform !== 'linux' },
  async t => {
    const project = await FreshProject.create(t)
    const program = project.write(
      'restart.mjs',
      `import { readFileSync } from 'node:fs'
     import { startStore } from 'stretto/node'
     for (const thread of [true, true, false]) {
       const store = await startStore({ dataDir: 'data', listen: '127.0.0.1:0', ballast: 0, thread })
       const { value } = await store.db.increment('starts')
       await store.stop()
       console.log(value, readFileSync('/proc/self/maps', 'utf8').includes('classic-level'))
     }`
    )
    t.equal(await project.run(program), '1 true\n2 true\n3 true\n')
  }
)
