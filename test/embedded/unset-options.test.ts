// A node does not start without the cluster, the backup, the key or the token that its program or environment names.
import { type Test, t } from 'tap'
import { jsonMachine, type StoreOptions, startNode, startStore } from '../../lib/embedded/embed.ts'
import { readEmbeddedOptions } from '../../lib/embedded/read-options.ts'
import { locateNode } from '../../lib/server/locate-node.ts'
import { collectWarnings } from '../helpers/adapters/warnings.ts'

const backupTo = 'file:///mnt/backup'
const backupKey = 'ab'.repeat(32)

function setVariable(t: Test, name: string, value: string): void {
  t.intercept(process, 'env', { value: { ...process.env, [name]: value } })
}

const read = (t: Test, options: Partial<StoreOptions>) =>
  readEmbeddedOptions({ dataDir: t.testdirName, ...options }, [])

for (const [variable, option] of [
  ['STRETTO_BACKUP_KEY', 'backupKey'],
  ['STRETTO_BACKUP_KEY_FILE', 'backupKeyFile']
] as const) {
  t.test(`a backup is not written as plain text while ${variable} is set`, async t => {
    collectWarnings(t)
    setVariable(t, variable, backupKey)
    const message = `${variable} is set, but the library reads no variables: pass it as \`${option}\``
    await t.rejects(startStore({ dataDir: t.testdirName, backupTo }), { message })
    for (const options of [{}, { backupTo, backupKey }, { backupTo, backupKey: 'none' }])
      await t.resolves(read(t, options))
  })
}

t.test('an ephemeral node does not start without the backup that is named', async t => {
  collectWarnings(t)
  await t.rejects(read(t, { ephemeral: true, backupTo: undefined }), { message: /^`backupTo` has no value/ })
  for (const options of [{ ephemeral: true }, { ephemeral: false, backupTo: undefined }])
    await t.resolves(read(t, options))
  setVariable(t, 'STRETTO_BACKUP_TO', backupTo)
  await t.rejects(read(t, { ephemeral: true }), { message: /^STRETTO_BACKUP_TO is set, but/ })
  await t.resolves(read(t, { ephemeral: true, backupTo }))
})

t.test('an adminToken that is undefined does not make every client an administrator', async t => {
  const machine = jsonMachine({ apply: () => null, query: () => null, save: () => null, load: () => {} })
  const options = {
    id: 'n1',
    listen: '127.0.0.1:0',
    dataDir: t.testdir({}),
    ballast: '0',
    machine,
    adminToken: undefined
  }
  await t.rejects(startNode({ ...options, token: 'of-the-clients' }), { message: /^`adminToken` is undefined/ })
  const node = await startNode({ ...options, token: undefined })
  await t.resolves(node.stop(), 'a node for development has neither')
})

t.test('in production, an undefined cluster founds no cluster of one', async t => {
  const options = { id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0' }
  const unset = { ...options, cluster: undefined }
  await t.resolves(read(t, unset), 'in development it does')
  setVariable(t, 'NODE_ENV', 'production')
  await t.rejects(startStore(unset), { message: /^`cluster` has no value, so each instance would found a cluster/ })
  const refusal = await read(t, { cluster: undefined }).catch((error: Error) => error.message)
  const [, remedy] = /write '(.+)'/.exec(refusal as string)!
  for (const other of [{ cluster: remedy }, { join: undefined }, { ...unset, join: ['127.0.0.1:7002'] }])
    await t.resolves(read(t, other))
  await (await startStore({ ...options, thread: false })).stop()
  await t.resolves(read(t, unset), 'a node with data has its members')
})

t.test('an empty STRETTO_CLUSTER founds no cluster of one', async t => {
  const sources = { flags: {}, env: { STRETTO_CLUSTER: '' }, directory: t.testdir({}) }
  await t.rejects(locateNode(sources), { message: /^--cluster has no value, .* write 'n1=127\.0\.0\.1:7001'/ })
  for (const flags of [{ cluster: 'n1=127.0.0.1:7001' }, { id: 'n2', join: '127.0.0.1:7002' }])
    await t.resolves(locateNode({ ...sources, flags }))
})
