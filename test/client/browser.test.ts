// The client in a bundle for web pages: small, and without modules of Node.
import { gzipSync } from 'node:zlib'
import { t } from 'tap'
import { bundle } from '../helpers/client/bundle.ts'

/**
 * Every visitor of a page downloads the client. This is a little more than it takes, so that fixes fit in, while a
 * further library or a large feature needs a decision. The manual states the size of the shipped file, which is
 * smaller, and which `test/system/package/contents.test.ts` checks.
 */
const bytesMax = 92 * 1024

t.test('the client can be bundled for a web page and stays small', async t => {
  const { text, files } = await bundle(`export * from './lib/client/browser.ts'`)
  const bytes = gzipSync(text, { level: 9 }).length
  t.comment(`the client of a page takes ${(bytes / 1024).toFixed(1)} KiB, gzipped`)
  t.ok(bytes < bytesMax, `${bytes} bytes`)
  t.notMatch(files.join(), /lib\/(queue|collection)/, 'job queues and collections are modules of their own')
  const own = files
  t.same(
    own.filter(file => !/^lib\/(base|client|network|protocol|raft\/types)/.test(file) && file !== '<stdin>'),
    [],
    'nothing comes from elsewhere'
  )
})

t.test('a bundle of code that needs Node fails', async t => {
  await t.rejects(bundle(`export * from './lib/client/client.ts'`), /Could not resolve "node:/)
})
