// The directory that `stretto certs` creates: it works for nodes and clients, and a second run adds what is missing.
import {
  chmodSync,
  chownSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync
} from 'node:fs'
import { t } from 'tap'
import { readTlsFiles } from '../../../lib/network/tls/credentials.ts'
import { clientDialling } from '../../../lib/network/tls/dial.ts'
import { type CertificateOrders, makeCertificates } from '../../../lib/network/tls/directory.ts'
import { tlsFilesIn } from '../../../lib/network/tls/files.ts'
import { createAuthority, issueCertificate } from '../../../lib/network/tls/issue.ts'
import { contentsOf, validity } from '../../helpers/tls/certificates.ts'

const orders: CertificateOrders = {
  nodes: new Map([['n1', ['10.0.0.1', '::1', 'localhost']]]),
  clients: ['alice@example.org'],
  days: 30,
  renew: false
}

t.test('the files work for nodes and clients, and only their owner can read the keys', async t => {
  const directory = `${t.testdir({})}/certs`
  const made = await makeCertificates(directory, orders)
  t.same(
    made.map(({ name, kind, isNew }) => [name, kind, isNew]),
    [
      ['ca', 'ca', true],
      ['n1', 'node', true],
      ['alice@example.org', 'client', true]
    ]
  )
  const { expiresAt } = await readTlsFiles(tlsFilesIn(directory, 'n1'), 'n1')
  t.equal(new Date(expiresAt).toISOString(), made[1]!.expires)
  const [cert, key] = [made[2]!.cert, made[2]!.key].map(file => readFileSync(file, 'latin1'))
  t.ok(clientDialling({ ca: readFileSync(made[0]!.cert), cert, key })().secureContext)
  if (process.platform !== 'win32') for (const { key: file } of made) t.equal(statSync(file).mode & 0o777, 0o600)
})

t.test('existing certificates are kept, or renewed by the same CA', async t => {
  const directory = t.testdir({})
  const texts = async (more: Partial<CertificateOrders>): Promise<string[]> => {
    const made = await makeCertificates(directory, { ...orders, ...more })
    return made.map(({ cert }) => readFileSync(cert, 'latin1'))
  }
  const [ca, n1, alice] = await texts({})
  t.same(await texts({ clients: [] }), [ca, n1])
  const [sameCa, otherN1, sameAlice, bob] = await texts({ clients: ['alice@example.org', 'bob'] })
  t.same([sameCa, otherN1, sameAlice], [ca, n1, alice])
  t.match(bob, /BEGIN CERTIFICATE/)
  const renewed = await texts({ renew: true })
  t.equal(renewed[0], ca)
  t.not(renewed[1], n1)
  await readTlsFiles(tlsFilesIn(directory, 'n1'), 'n1')
})

t.test('a stored certificate that lacks a new name or address of its node is not kept silently', async t => {
  const directory = t.testdir({})
  const [, n1] = await makeCertificates(directory, orders)
  const before = readFileSync(n1!.cert, 'latin1')
  const more = ['10.0.0.1', 'DB.example.org', 'localhost', '10.0.0.2', 'fd00::2']
  const changed = { ...orders, nodes: new Map([['n2', more] as const, ['n1', more] as const]) }
  await t.rejects(makeCertificates(directory, changed), {
    code: 'BAD_REQUEST',
    message: /n1\.crt is not valid for DB\.example\.org, 10\.0\.0\.2, fd00::2: add --renew/
  })
  t.equal(readFileSync(n1!.cert, 'latin1'), before)
  t.notOk(existsSync(`${directory}/n2.crt`), 'nothing is issued')
  await makeCertificates(directory, { ...changed, renew: true })
  const kept = await makeCertificates(directory, changed)
  t.notOk(kept.some(({ isNew }) => isNew))
})

t.test('invalid names are refused with one line, and no file is created', async t => {
  const directory = t.testdir({})
  for (const clients of [['ca'], ['n1'], ['../x'], ['']]) {
    await t.rejects(makeCertificates(directory, { ...orders, clients }), {
      code: 'BAD_REQUEST',
      message: /cannot name/
    })
  }
  await makeCertificates(directory, orders)
  rmSync(`${directory}/ca.key`)
  await t.rejects(makeCertificates(directory, orders), { code: 'BAD_REQUEST', message: /is missing ca\.key/ })
})

t.test('certificates end with their CA, and an expired one issues none', async t => {
  const directory = t.testdir({})
  const days = (from: number): Date => new Date(Date.now() + from * 86_400_000)
  const useAuthority = async (notAfter: Date): Promise<void> => {
    const { cert, key } = await createAuthority({ notBefore: days(-20), notAfter })
    writeFileSync(`${directory}/ca.crt`, cert)
    writeFileSync(`${directory}/ca.key`, key)
  }
  await t.rejects(makeCertificates(directory, { ...orders, renew: true }), { message: /contains no CA to renew/ })
  await useAuthority(days(10))
  const [ca, n1] = await makeCertificates(directory, orders)
  t.equal(n1!.expires, ca!.expires)
  await useAuthority(days(-1))
  await t.rejects(makeCertificates(directory, { ...orders, renew: true }), { message: /has expired: create a new one/ })
})

t.test(
  'certificates that root renews stay readable for the node',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async t => {
    const directory = t.testdir({})
    chownSync(directory, 12_345, 12_345)
    await makeCertificates(directory, orders)
    const { cert, key } = tlsFilesIn(directory, 'n1')
    t.same([statSync(cert).uid, statSync(key).uid], [12_345, 12_345])
    chownSync(key, 0, 12_346)
    chmodSync(key, 0o640)
    await makeCertificates(directory, { ...orders, renew: true })
    const { uid, gid, mode } = statSync(key)
    t.same([uid, gid, mode & 0o777], [0, 12_346, 0o640])
  }
)

t.test('an expired certificate is not kept: it is refused, or issued again if that is wanted', async t => {
  const authority = await createAuthority(validity(-20))
  const expired = await issueCertificate(authority, { commonName: 'bob', node: null, hosts: [], ...validity(-9, -1) })
  const directory = t.testdir({
    'ca.crt': authority.cert,
    'ca.key': authority.key,
    'bob.crt': expired.cert,
    'bob.key': expired.key
  })
  const withBob = { ...orders, clients: ['bob'] }
  await t.rejects(makeCertificates(directory, withBob), { message: /bob\.crt has expired.*add --renew/ })
  const [, , bob] = await makeCertificates(directory, { ...withBob, renew: 'if-needed' })
  t.ok(Date.parse(bob!.expires) > Date.now())
})

t.test('if the last file cannot be written, no file is replaced', async t => {
  const directory = t.testdir({})
  await makeCertificates(directory, orders)
  const before = contentsOf(directory)
  // A directory has the name of the temporary file.
  mkdirSync(`${directory}/bob.crt.part`)
  await t.rejects(makeCertificates(directory, { ...orders, clients: ['bob'], renew: true }), { message: /bob\.crt/ })
  t.same(contentsOf(directory), before)
})

t.test('if a key cannot be replaced, its certificate is put back', async t => {
  const directory = t.testdir({})
  await makeCertificates(directory, orders)
  rmSync(`${directory}/n1.key`)
  mkdirSync(`${directory}/n1.key`)
  const before = contentsOf(directory)
  await t.rejects(makeCertificates(directory, { ...orders, renew: true }), { message: /rename .*n1\.key/ })
  t.same(contentsOf(directory), before)
})

t.test('the next run completes a pair of which a killed process has renamed one file', async t => {
  for (const type of ['key', 'crt']) {
    const directory = t.testdir({})
    const file = `${directory}/n1.${type}`
    await makeCertificates(directory, orders)
    const old = readFileSync(file)
    await makeCertificates(directory, { ...orders, renew: true })
    const renewed = contentsOf(directory)
    renameSync(file, `${file}.part`)
    writeFileSync(file, old)
    await makeCertificates(directory, orders)
    t.same(contentsOf(directory), renewed)
  }
})

t.test('the files of a process that was killed before its first rename are not used', async t => {
  const directory = t.testdir({})
  await makeCertificates(directory, orders)
  const before = contentsOf(directory)
  const other = await createAuthority(validity())
  writeFileSync(`${directory}/n1.key.part`, other.key)
  writeFileSync(`${directory}/n1.crt.part`, other.cert.slice(0, 100))
  await makeCertificates(directory, orders)
  t.has(contentsOf(directory), before)
  await makeCertificates(directory, { ...orders, renew: true })
  t.same(Object.keys(contentsOf(directory)), Object.keys(before), 'a renewal overwrites them')
})

t.test('a symbolic link is read, but never replaced by a file', async t => {
  for (const file of ['alice@example.org.crt', 'alice@example.org.key']) {
    const directory = `${t.testdir({})}/${file}`
    await makeCertificates(directory, orders)
    renameSync(`${directory}/${file}`, `${directory}/target`)
    symlinkSync('target', `${directory}/${file}`)
    const before = contentsOf(directory)
    await makeCertificates(directory, orders)
    await t.rejects(makeCertificates(directory, { ...orders, renew: true }), {
      code: 'BAD_REQUEST',
      message: `no file was changed, because ${directory}/${file} is a symbolic link`
    })
    t.same(contentsOf(directory), before)
    t.equal(readlinkSync(`${directory}/${file}`), 'target')
  }
})
