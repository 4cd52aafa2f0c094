// A command that fails after some of its writes says so, although the error of the failed write says "not applied".
import { join } from 'node:path'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const dataDir = join(t.testdir({}), 'n1')
const store = await startStore({ id: 'n1', listen: '127.0.0.1:0', ballast: '0', thread: false, timeout: '1m', dataDir })
t.teardown(() => store.stop())
const { db } = store
const run = (line: string, input = '') => runCommand([...line.split(' '), '--endpoints', store.address], { input })
const linesOf = (...keys: string[]): string => keys.map(key => `${JSON.stringify({ key, value: '' })}\n`).join('')

t.test('an import that fails within its first batch', async t => {
  await db.quotas.set('a/', { maxKeys: 1 })
  const partly = await run('import', linesOf('a/1', 'a/2'))
  t.match(partly, { code: 1, err: /quota.*; some lines are imported: run the import again to continue\n$/ })
  t.match(await run('import --if-absent', linesOf('a/1', 'a/2')), { code: 1, err: /^(?!.*imported).*quota/ })
})

t.test('an undo that fails within its first batch', async t => {
  await run('import', linesOf('b/1', 'b/2'))
  const { revision } = await db.deleteRange({ prefix: 'b/' })
  await db.quotas.set('b/', { maxKeys: 1 })
  const undo = `undo b/ --prefix --revision ${revision} --yes`
  t.match(await run(undo), {
    code: 1,
    err: /quota.*; the undo is incomplete: run the same command again to continue\n$/
  })
  t.match(await run(undo), { code: 1, err: /^(?!.*incomplete).*quota/ }, 'the second run has changed nothing')
})
