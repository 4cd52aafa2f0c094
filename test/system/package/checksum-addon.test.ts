// The packed library uses the addon for checksums if it is installed, and reads the same data without it.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

t.test('large values that were written with the addon are read without it', async t => {
  const project = await FreshProject.create(t, ['@node-rs/crc32'])
  const program = project.write(
    'values.cjs',
    `require('stretto/node').startStore({ dataDir: 'data', listen: '127.0.0.1:0', thread: false }).then(async store => {
       const hasAddon = () => Object.keys(require.cache).some(path => path.includes('@node-rs'))
       await store.db.put('first', 'x'.repeat(500_000))
       const hadAddonEarly = hasAddon()
       let found = 0
       for (let number = 10; number < 60; number++) {
         const value = String(number).repeat(250_000)
         if ((await store.db.get('key' + number))?.value === value) found++
         await store.db.put('key' + number, value)
       }
       await store.stop()
       console.log(JSON.stringify({ found, hadAddonEarly, hasAddon: hasAddon() }))
     })`
  )
  t.match(await project.run(program), /^{"found":0,"hadAddonEarly":false,"hasAddon":true}/)
  rmSync(join(project.directory, 'node_modules/@node-rs'), { recursive: true })
  t.match(await project.run(program), /^{"found":50,"hadAddonEarly":false,"hasAddon":false}/)
})
