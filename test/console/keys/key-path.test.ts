// Keys in the address of the console.
import { t } from 'tap'
import { fromPath, splitPath, toPath } from '../../../lib/console/keys/key-path.ts'

t.test('each key comes back from its address', async t => {
  for (const key of ['a/b c', '~tilde', 'ä%', '', Uint8Array.of(0, 255, 16)]) t.strictSame(fromPath(toPath(key)), key)
})

t.test('a malformed address is a key itself', async t => {
  for (const path of ['100%', '%zz', '%ff']) t.equal(fromPath(path), path)
})

t.test('a typed address may contain the plain slashes of a key', async t => {
  t.same(splitPath('at/config/theme'), ['at', 'config/theme'])
  t.same(splitPath('in/invoices/'), ['in', 'invoices/'])
  t.same(splitPath('in/'), ['in', ''])
  t.same(splitPath(''), ['', ''])
})
