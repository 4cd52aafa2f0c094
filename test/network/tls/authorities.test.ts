// `stretto certs` with CAs that it has not created itself: it issues certificates that work, or changes no file.
import { execFileSync, spawnSync } from 'node:child_process'
import { X509Certificate } from 'node:crypto'
import { appendFileSync, copyFileSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { readTlsFiles } from '../../../lib/network/tls/credentials.ts'
import { makeCertificates } from '../../../lib/network/tls/directory.ts'
import { tlsFilesIn } from '../../../lib/network/tls/files.ts'
import { runCommand } from '../../helpers/cluster/run-command.ts'
import { contentsOf } from '../../helpers/tls/certificates.ts'

const skip = !/^OpenSSL [3-9]/.test(String(spawnSync('openssl', ['version']).stdout)) && 'needs OpenSSL 3'

const p256 = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-256']
const caExtensions = ['basicConstraints=critical,CA:true', 'keyUsage=critical,keyCertSign']
const otherKeyId = 'subjectKeyIdentifier=0102030405060708'

interface Recipe {
  readonly key?: readonly string[]
  readonly subject?: string
  /** Which string types OpenSSL may use in the name. */
  readonly stringMask?: string
  readonly extensions?: readonly string[]
  /** The name of the files of the issuer. Default: the certificate is self-signed. */
  readonly issuer?: string
}

const openssl = (cwd: string, ...args: string[]): string =>
  execFileSync('openssl', args, { cwd, stdio: 'pipe', encoding: 'utf8' })

/** Writes NAME.crt and NAME.key with OpenSSL. */
function writePair(directory: string, name: string, recipe: Recipe = {}): void {
  const { key = p256, subject = `/CN=${name}`, stringMask = 'utf8only', extensions = caExtensions, issuer } = recipe
  const config = ['[req]', 'distinguished_name=name', `string_mask=${stringMask}`, 'x509_extensions=own', '[name]']
  writeFileSync(join(directory, 'config'), [...config, '[own]', ...extensions].join('\n'))
  const signer = issuer === undefined ? [] : ['-CA', `${issuer}.crt`, '-CAkey', `${issuer}.key`]
  const output = ['-nodes', '-keyout', `${name}.key`, '-out', `${name}.crt`]
  openssl(directory, 'req', '-x509', '-config', 'config', '-utf8', '-subj', subject, ...key, ...signer, ...output)
  rmSync(join(directory, 'config'))
}

const certs = (directory: string, ...args: string[]) => runCommand(['certs', '--dir', directory, ...args])
const oneNode = ['--cluster', 'n1=10.0.0.1:7001']

/** Checks n1.crt and client.crt with OpenSSL's program, which shares no code with the check of the command. */
async function assertValid(t: Test, directory: string): Promise<void> {
  const verify = (purpose: string, file: string): string =>
    openssl(directory, 'verify', '-CAfile', 'ca.crt', '-purpose', purpose, file)
  t.equal(verify('sslserver', 'n1.crt') + verify('sslclient', 'client.crt'), 'n1.crt: OK\nclient.crt: OK\n')
  await readTlsFiles(tlsFilesIn(directory, 'n1'), 'n1')
}

/** The name with the string type and the bytes of each of its parts. */
function encodedName(directory: string, file: string, field: 'subject' | 'issuer'): string {
  const format = ['-nameopt', 'dump_all,dump_der,sep_comma_plus']
  return openssl(directory, 'x509', '-in', file, '-noout', `-${field}`, ...format).slice(field.length)
}

const usable: Readonly<Record<string, Recipe>> = {
  'a key id that is not the SHA-1 of its key': { extensions: [...caExtensions, otherKeyId] },
  'no key id': { extensions: [...caExtensions, 'subjectKeyIdentifier=none', 'authorityKeyIdentifier=none'] },
  'an RSA key': { key: ['-newkey', 'rsa:2048'] },
  'a P-384 key': { key: ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-384'] },
  'a P-521 key': { key: ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:P-521'] },
  'an Ed25519 key': { key: ['-newkey', 'ed25519'] },
  'a name of many parts and string types': {
    subject: '/C=DE/O=Müller, "Söhne"/OU=東京+OU=#a/CN=Plain/emailAddress=ca@example.org',
    stringMask: 'default'
  }
}

for (const [what, recipe] of Object.entries(usable)) {
  t.test(`a CA with ${what} issues and renews certificates`, { skip }, async t => {
    const directory = t.testdir({})
    writePair(directory, 'ca', recipe)
    t.match(await certs(directory, ...oneNode), { code: 0, err: /^$/ })
    await assertValid(t, directory)
    const before = contentsOf(directory)
    t.match(await certs(directory, '--renew'), { code: 0, err: /^$/ })
    const changed = Object.entries(contentsOf(directory)).filter(([file, text]) => text !== before[file])
    t.same(
      changed.map(([file]) => file),
      ['client.crt', 'client.key', 'n1.crt', 'n1.key']
    )
    await assertValid(t, directory)
    t.equal(encodedName(directory, 'n1.crt', 'issuer'), encodedName(directory, 'ca.crt', 'subject'))
  })
}

t.test('the CA is the certificate in ca.crt to which ca.key belongs', { skip }, async t => {
  const directory = t.testdir({})
  writePair(directory, 'root')
  writePair(directory, 'ca', { issuer: 'root' })
  const [root, intermediate] = ['root.crt', 'ca.crt'].map(file => readFileSync(join(directory, file), 'utf8'))
  writeFileSync(join(directory, 'ca.crt'), `${root}${intermediate}`)
  t.match(await certs(directory, ...oneNode), { code: 0 })
  t.equal(new X509Certificate(readFileSync(join(directory, 'n1.crt'))).issuer, 'CN=ca')
  await assertValid(t, directory)
})

const refusedByNodes = /no file was changed, because nodes would refuse what the CA in .* issues/

const unusable: Readonly<Record<string, readonly [write: (directory: string) => void, message: RegExp]>> = {
  'the key of another CA': [
    directory => copyFileSync(join(directory, 'n1.key'), join(directory, 'ca.key')),
    /ca\.key is not the key of the CA in .*ca\.crt/
  ],
  'an encrypted key': [
    directory => {
      const encrypted = openssl(directory, 'pkey', '-in', 'ca.key', '-aes128', '-passout', 'pass:secret')
      writeFileSync(join(directory, 'ca.key'), encrypted)
    },
    /ca\.key contains no private key .* without a passphrase/
  ],
  'an empty certificate file': [directory => writeFileSync(join(directory, 'ca.crt'), ''), /contains no certificate/],
  'an Ed448 key': [directory => writePair(directory, 'ca', { key: ['-newkey', 'ed448'] }), /cannot sign with the type/],
  'no right to issue certificates': [
    directory => writePair(directory, 'ca', { extensions: ['basicConstraints=CA:false'] }),
    refusedByNodes
  ],
  'a constraint that excludes the names of the node': [
    directory =>
      writePair(directory, 'ca', { extensions: [...caExtensions, 'nameConstraints=excluded;DNS:localhost'] }),
    /nodes would refuse .*n1\.crt violates a name constraint of its CA/
  ]
}

for (const [what, [write, message]] of Object.entries(unusable)) {
  t.test(`a CA with ${what} is refused with one line, and no file changes`, { skip }, async t => {
    const directory = t.testdir({})
    t.match(await certs(directory, ...oneNode), { code: 0 })
    write(directory)
    const before = contentsOf(directory)
    const { code, err } = await certs(directory, '--renew', ...oneNode)
    t.equal(code, 2)
    t.match(err, message)
    t.equal(err.trimEnd().split('\n').length, 1)
    t.same(contentsOf(directory), before)
  })
}

t.test('no file changes if only the last certificate, that of a client, would be refused', { skip }, async t => {
  const directory = t.testdir({})
  const constraint = ['nameConstraints=excluded;dirName:excluded', '[excluded]', 'CN=mallory']
  writePair(directory, 'ca', { extensions: [...caExtensions, ...constraint] })
  t.match(await certs(directory, ...oneNode), { code: 0 })
  const before = contentsOf(directory)
  t.match(await certs(directory, '--renew', '--client', 'mallory'), { code: 2, err: refusedByNodes })
  t.same(contentsOf(directory), before)
})

t.test('--renew leaves other certificates of the CA alone, and names them', { skip }, async t => {
  const directory = t.testdir({})
  writePair(directory, 'ca')
  writePair(directory, 'sub', { issuer: 'ca' })
  writePair(directory, 'web', { issuer: 'ca', extensions: ['subjectAltName=DNS:example.org'] })
  writePair(directory, 'server', { issuer: 'ca', extensions: ['extendedKeyUsage=serverAuth,clientAuth'] })
  const before = contentsOf(directory)
  t.match(await certs(directory, '--renew'), { code: 2, err: /has issued no certificate of a node or client/ })
  t.match(await certs(directory, ...oneNode), { code: 0 })
  t.match(await certs(directory, '--renew'), { code: 0, err: /not renewed.*server\.crt, .*sub\.crt, .*web\.crt\n$/ })
  t.has(contentsOf(directory), before)
})

t.test('certificates of a CA that has been replaced are not reported as kept', { skip }, async t => {
  const directory = t.testdir({})
  t.match(await certs(directory, ...oneNode), { code: 0 })
  const oldAuthority = readFileSync(join(directory, 'ca.crt'))
  writePair(directory, 'ca')
  t.match(await certs(directory, ...oneNode), { code: 2, err: /n1\.crt was not issued by the CA .* remove .*n1\.key/ })
  appendFileSync(join(directory, 'ca.crt'), oldAuthority)
  t.match(await certs(directory, ...oneNode), { code: 0 }, 'unless ca.crt contains both CAs')
})

/** Writes certificates as 0.3.0 did with an older CA: its key signs them, but they name another key id. */
async function directoryWithWrongKeyIds(t: Test): Promise<string> {
  const directory = t.testdir({})
  writePair(directory, 'ca')
  t.match(await certs(directory, ...oneNode), { code: 0 })
  const extensions = [...caExtensions, otherKeyId, 'authorityKeyIdentifier=none']
  writePair(directory, 'ca', { key: ['-key', 'ca.key'], extensions })
  return directory
}

const wrongKeyId = /n1\.crt names a wrong key id for its CA.*run 'stretto certs --renew'/

t.test('certificates with a wrong key id are refused with their cause, and --renew repairs them', { skip }, async t => {
  const directory = await directoryWithWrongKeyIds(t)
  await t.rejects(readTlsFiles(tlsFilesIn(directory, 'n1'), 'n1'), { message: wrongKeyId })
  t.match(await certs(directory), { code: 2, err: wrongKeyId })
  t.match(await certs(directory, '--renew'), { code: 0, err: /^$/ })
  await assertValid(t, directory)
  t.ok(new X509Certificate(readFileSync(join(directory, 'n1.crt'))).checkIP('10.0.0.1'), 'with the same names')
})

t.test('a local cluster repairs them at its start, and keeps valid ones', { skip }, async t => {
  const directory = await directoryWithWrongKeyIds(t)
  const orders = { nodes: new Map([['n1', ['localhost']]]), clients: ['client'], days: 1, renew: 'if-needed' } as const
  const areNew = async () => (await makeCertificates(directory, orders)).map(({ isNew }) => isNew)
  t.same(await areNew(), [false, true, true])
  await assertValid(t, directory)
  t.same(await areNew(), [false, false, false])
})
