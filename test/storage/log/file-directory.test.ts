// Directories on a real disk: permissions, order and removal.
import { mkdirSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { FileDirectory, makeDirectory } from '../../../lib/storage/log/directory.ts'
import { call } from '../../helpers/log/log-blocks.ts'
import { temporaryDirectory } from '../../helpers/log/log-restarts.ts'

t.test('creates, lists and removes', async t => {
  const { directory: root, remove } = temporaryDirectory()
  t.teardown(remove)
  const path = join(root, 'a', 'b')
  await call<void>(done => makeDirectory(path, done))
  await call<void>(done => makeDirectory(path, done))
  t.equal(statSync(path).mode & 0o777, 0o700)
  const directory = new FileDirectory(path)
  for (const name of ['state-2', 'state-1', 'state-2']) await call<void>(done => directory.create(name, done))
  t.equal(statSync(join(path, 'state-1')).mode & 0o777, 0o700)
  mkdirSync(join(path, 'state-1', 'deep'))
  writeFileSync(join(path, 'state-1', 'deep', 'file'), 'x')
  t.same(await call<readonly string[]>(done => directory.list(done)), ['state-1', 'state-2'])
  await call<void>(done => directory.remove('state-1', done))
  await call<void>(done => directory.remove('state-1', done))
  t.same(await call<readonly string[]>(done => directory.list(done)), ['state-2'])
})

t.test('reports errors', async t => {
  const { directory, remove } = temporaryDirectory()
  t.teardown(remove)
  writeFileSync(join(directory, 'file'), '')
  const nowhere = new FileDirectory(join(directory, 'none'))
  await t.rejects(
    call<readonly string[]>(done => nowhere.list(done)),
    { code: 'ENOENT' }
  )
  await t.rejects(
    call<void>(done => nowhere.create('state-1', done)),
    { code: 'ENOENT' }
  )
  await t.rejects(
    call<void>(done => makeDirectory(join(directory, 'file', 'x'), done)),
    { code: 'ENOTDIR' }
  )
})
