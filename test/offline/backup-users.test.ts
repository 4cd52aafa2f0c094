// Backups hold users, roles and the hashes of their secrets; a cluster can also be restored without them.
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { connect } from '../../lib/client/client.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { restoreBackup } from '../../lib/offline/restore.ts'
import { directoryOf, optionsFor, runNode } from '../helpers/cluster/data-directories.ts'

t.test('a restored cluster asks for the same logins, or for none on request', async t => {
  const directory = directoryOf(t)
  const file = join(directory, 'backup')
  const authorization = `Basic ${Buffer.from('root:secret').toString('base64')}`
  const options = await optionsFor(join(directory, 'old'))
  await runNode(options, async client => {
    await client.put('key', 'value')
    await client.auth.addUser('root', 'secret')
    await client.auth.grantRole('root', 'root')
    await client.auth.enable()
    const response = await fetch(`http://${options.advertise}/snapshot`, { headers: { authorization } })
    t.equal(response.status, 200)
    writeFileSync(file, new Uint8Array(await response.arrayBuffer()))
  })
  const restore = async (name: string, withoutUsers: boolean) => {
    const restored = await optionsFor(join(directory, name))
    const { cluster } = options
    const { clusterId } = await restoreBackup({ file, id: 'n1', directory: restored.dataDir, cluster, withoutUsers })
    t.match(await inspectDirectory(restored.dataDir), { sound: true })
    return { restored, clusterId }
  }
  const whole = await restore('whole', false)
  const open = await restore('open', true)
  t.not(whole.clusterId, open.clusterId, 'their members never become one cluster')
  await runNode(whole.restored, async client => {
    await t.rejects(client.get('key'), { code: 'UNAUTHENTICATED' })
    const root = connect([whole.restored.advertise], { user: 'root', password: 'secret', timeout: '20s' })
    t.equal((await root.get('key'))?.value, 'value')
    await root.close()
  })
  await runNode(open.restored, async client => {
    t.equal((await client.get('key'))?.value, 'value')
    t.match(await client.auth.status(), { enabled: false, users: 0 })
  })
})
