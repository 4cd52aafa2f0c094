// `stretto certs` in a directory that has certificates.
import { X509Certificate } from 'node:crypto'
import { copyFileSync, existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { runCli } from '../helpers/cluster/run-cli.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

t.test('without --cluster, the nodes of the directory stay as they are', async t => {
  const cwd = t.testdir({})
  const certificate = (id: string) => new X509Certificate(readFileSync(join(cwd, 'certs', `${id}.crt`)))
  const cluster = 'n1=10.0.0.1:7001,n2=db2.example.org:7001'
  t.match(await runCli(['certs', '--cluster', cluster], { cwd }), { code: 0 })
  const before = certificate('n2')
  t.match(await runCommand(['certs', '--dir', join(cwd, 'certs'), '--client', 'service']), { code: 0 })
  t.ok(existsSync(join(cwd, 'certs', 'service.crt')))
  t.notOk(existsSync(join(cwd, 'certs', 'n3.crt')), 'no node is added')
  t.match(await runCommand(['certs', '--dir', join(cwd, 'certs'), '--renew']), { code: 0 })
  t.not(certificate('n2').serialNumber, before.serialNumber)
  t.ok(certificate('n2').checkHost('db2.example.org'))
  t.ok(certificate('n1').checkIP('10.0.0.1'))
  t.match(await runCommand(['certs', '--dir', join(cwd, 'certs'), '--cluster', `${cluster},n3=10.0.0.3:7001`]), {
    code: 0
  })
  t.ok(certificate('n3').checkIP('10.0.0.3'))
})

t.test('nodes that DNS has share a certificate', async t => {
  const directory = join(t.testdir({}), 'certs')
  const run = (...args: string[]) => runCommand(['certs', '--dir', directory, ...args])
  const certificate = () => new X509Certificate(readFileSync(join(directory, 'nodes.crt')))
  const cluster = ['--cluster', 'dns:_stretto._tcp.db.example.org/3']
  t.match(await run(...cluster), { code: 0 })
  t.same(readdirSync(directory), ['ca.crt', 'ca.key', 'client.crt', 'client.key', 'nodes.crt', 'nodes.key'])
  const first = certificate()
  t.match(first.subjectAltName, /^URI:stretto:node:\*, DNS:db\.example\.org, DNS:\*\.db\.example\.org, /)
  t.match(await run(...cluster), { code: 0 }, 'it is kept')
  t.equal(certificate().serialNumber, first.serialNumber)
  t.match(await run(...cluster, '--allow-host', 'store.example.org'), {
    code: 2,
    err: /not valid for store\.example\.org/
  })
  t.match(await run('--renew'), { code: 0 })
  t.not(certificate().serialNumber, first.serialNumber)
  t.match(certificate().subjectAltName, /^URI:stretto:node:\*, DNS:db\.example\.org, DNS:\*\.db\.example\.org, /)
})

t.test('--renew issues every certificate of the directory again, and no others', async t => {
  const cwd = t.testdir({})
  const run = async (...args: string[]) =>
    t.match(await runCommand(['certs', '--dir', join(cwd, 'certs'), ...args]), { code: 0 })
  await run('--cluster', 'a=10.0.0.1:7001,b=db2.example.org:7001', '--client', 'alice,bob')
  await run('--cluster', 'n4=[fd00::4]:7001', '--client', 'carol')
  const directory = join(cwd, 'certs')
  // Not issued by this authority, or a copy under another name.
  writeFileSync(join(directory, 'note.crt'), 'no certificate')
  copyFileSync(join(directory, 'alice.crt'), join(directory, 'alice-old.crt'))
  const serials = () =>
    Object.fromEntries(
      ['a', 'b', 'n4', 'alice', 'bob', 'carol', 'ca', 'alice-old'].map(name => {
        return [name, new X509Certificate(readFileSync(join(directory, `${name}.crt`))).serialNumber]
      })
    )
  const files = readdirSync(directory)
  const before = serials()
  await run('--renew')
  const after = serials()
  t.same(
    Object.keys(before).filter(name => before[name] === after[name]),
    ['ca', 'alice-old']
  )
  t.same(readdirSync(directory), files, 'no certificate is added')
  t.ok(new X509Certificate(readFileSync(join(directory, 'n4.crt'))).checkIP('fd00::4'))
  await run('--renew', '--cluster', 'a=10.0.0.9:7001')
  t.ok(new X509Certificate(readFileSync(join(directory, 'a.crt'))).checkIP('10.0.0.9'), 'with a new address')
  t.not(serials()['b'], after['b'], 'the others as well')
})
