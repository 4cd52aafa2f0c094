// The stores of continuous backups behave alike: a directory, and a real S3 server.
import { mkdirSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { DirectoryStore } from '../../lib/backup/stores/directory-store.ts'
import type { ObjectStore } from '../../lib/backup/stores/object-store.ts'
import { openObjectStore } from '../../lib/backup/stores/open-store.ts'
import { bucket, S3Server, withoutS3 } from '../helpers/cluster/s3-server.ts'

const bytesOf = (text: string): Uint8Array => Buffer.from(text)

async function checkStore(t: Test, store: ObjectStore, other: ObjectStore): Promise<void> {
  t.equal(await store.get('a/1'), null)
  t.strictSame(await store.list(''), [])
  await store.put('a/1', bytesOf('first'))
  await store.put('a/1', bytesOf('second'))
  t.equal(Buffer.from((await store.get('a/1'))!).toString(), 'second')
  await Promise.all(Array.from({ length: 8 }, (_, number) => store.create('owner/1', bytesOf(`writer ${number}`))))
  const winner = Buffer.from((await store.get('owner/1'))!).toString()
  t.match(winner, /^writer \d$/)
  t.equal(await store.create('owner/1', bytesOf('too late')), false)
  t.equal(Buffer.from((await store.get('owner/1'))!).toString(), winner, 'only one creates the object')
  const names = Array.from({ length: 30 }, (_, number) => `b/${String(number).padStart(4, '0')}-end`)
  await Promise.all(names.map(name => store.put(name, new Uint8Array(0))))
  t.strictSame(await store.list('b/'), names)
  t.strictSame(await store.list('b/', { after: names[9]! }), names.slice(10))
  t.strictSame(await store.list('b/00', { after: 'b/0028' }), names.slice(28))
  t.strictSame(await store.list('', { after: 'a/1', limit: 2 }), names.slice(0, 2))
  t.strictSame(await store.directories(''), ['a', 'b', 'owner'])
  await store.put('a/x/y/1', bytesOf('deep'))
  t.strictSame(await store.directories('a/'), ['x'])
  await store.remove('a/x/y/1')
  t.strictSame(await store.directories('a/'), [], 'a directory disappears with its last object')
  t.equal((await store.get(names[0]!))!.length, 0)
  await store.remove(names[0]!)
  await store.remove(names[0]!)
  t.strictSame(await store.list(''), ['a/1', ...names.slice(1), 'owner/1'])
  t.strictSame(await other.list(''), [], 'another prefix has its own objects')
}

t.test('a directory', async t => {
  const directory = t.testdir({ one: {}, two: {} })
  const open = (name: string) => openObjectStore(`file://${directory}/${name}`, {})
  await checkStore(t, open('one'), open('two'))
  rmSync(join(directory, 'two'), { recursive: true })
  await t.rejects(open('two').put('a', bytesOf('a')), { message: /there is no directory .*: create or mount it/ })
  await t.rejects(open('two').list(''), { message: /there is no directory/ }, 'no disk is no empty one')
  mkdirSync(join(directory, 'two'))
  t.strictSame(await open('two').list(''), [])
  const mounted = open('one')
  await mounted.put('mark', bytesOf('a'))
  renameSync(join(directory, 'one'), join(directory, 'away'))
  mkdirSync(join(directory, 'one'))
  await t.rejects(
    mounted.put('mark', bytesOf('a')),
    { message: /an empty directory has replaced/ },
    'a mount point is left'
  )
  renameSync(join(directory, 'away'), join(directory, 'one'))
  t.ok(await mounted.get('mark'))
})

t.test('a directory does not change after its signal has aborted, not even by a write in progress', async t => {
  const directory = t.testdir({ kept: 'a' })
  const requests = new AbortController()
  // The store draws the name of its temporary file when a write has begun.
  const abortAndDraw = (): number => (requests.abort(new Error('stopped')), 1)
  const store = new DirectoryStore('file:', directory, { random: abortAndDraw }, requests.signal)
  await t.rejects(store.put('begun', bytesOf('b')), { message: 'stopped' })
  const opened = openObjectStore(`file://${directory}`, {}, requests.signal)
  await t.rejects(opened.put('later/name', bytesOf('c')), { message: 'stopped' })
  await t.rejects(opened.remove('kept'), { message: 'stopped' })
  t.strictSame(readdirSync(directory), ['kept'])
})

t.test('stores with the same process id do not share temporary files', async t => {
  const url = `file://${t.testdir({})}`
  const texts = ['a', 'bb', 'ccc', 'dddd']
  const created = await Promise.all(texts.map(text => openObjectStore(url, {}).create('owner', bytesOf(text))))
  const stored = Buffer.from((await openObjectStore(url, {}).get('owner'))!).toString()
  t.strictSame(
    texts.filter((_, at) => created[at]),
    [stored]
  )
})

t.test('a bucket', { skip: withoutS3 }, async t => {
  const server = await S3Server.start(t.testdir({}))
  t.teardown(() => server.stop())
  const open = (prefix: string) => openObjectStore(`s3://${bucket}${prefix}`, server.variables)
  await checkStore(t, open('/one more/with+signs & ü/'), open('/two'))
  await t.rejects(openObjectStore('s3://missing', server.variables).put('a', bytesOf('a')), {
    message: /^s3:\/\/missing has refused PUT: 404 NoSuchBucket/
  })
  const variables = { ...server.variables, AWS_SECRET_ACCESS_KEY: 'wrong' }
  await t.rejects(openObjectStore(`s3://${bucket}`, variables).list(''), { message: /403 SignatureDoesNotMatch/ })
  await server.stop()
  await t.rejects(open('').get('a'), { message: /^s3:\/\/copies cannot be reached: .*ECONNREFUSED/ })
})

t.test('bad URLs and variables are refused in one line, without a secret', async t => {
  const usual = { AWS_ACCESS_KEY_ID: 'a', AWS_SECRET_ACCESS_KEY: 'b' }
  const refuses = (url: string, variables: object, message: RegExp): void => {
    const error = t.throws(() => openObjectStore(url, { ...usual, ...variables }), { name: 'UsageError', message }, url)
    t.notMatch(String(error), /hunter2/)
  }
  for (const url of [
    's3://',
    's3:bucket',
    's3://UPPER/x',
    'S3://bucket',
    '/mnt/backup',
    'file://mnt/backup',
    'https://example.org',
    's3://a:hunter2@bucket/x'
  ])
    refuses(url, {}, /write s3:\/\/BUCKET/)
  for (const end of [
    ' ',
    ' # live',
    '\u200b',
    '//x',
    '/../x',
    '/$ENV',
    '/undefined',
    '?secret=hunter2',
    ',file:///mnt/backup'
  ])
    refuses(`s3://bucket/shop${end}`, {}, /^the URL of the backup /)
  for (const end of [' # live', '/undefined', '\r']) refuses(`file:///mnt/backup${end}`, {}, /^the URL of the backup /)
  for (const [name, value] of [
    ['AWS_ACCESS_KEY_ID', '"a"'],
    ['AWS_SECRET_ACCESS_KEY', 'hunter2\r'],
    ['AWS_SECRET_ACCESS_KEY', ''],
    ['AWS_SESSION_TOKEN', 'hunter2 # expires'],
    ['AWS_REGION', 'EU (Ireland)'],
    ['AWS_ENDPOINT_URL', 'localhost:9000'],
    ['AWS_ENDPOINT_URL', 'http://a:hunter2@localhost'],
    ['AWS_S3_ADDRESSING_STYLE', 'host']
  ] as const)
    refuses('s3://bucket', { [name]: value }, new RegExp(name))
})
