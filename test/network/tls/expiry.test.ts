// A certificate ends with the first certificate of its chain that ends. Nodes and `stretto certs` report that time.
import { X509Certificate } from 'node:crypto'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { t } from 'tap'
import { unguarded } from '../../../lib/base/process/guard.ts'
import { readTlsFiles } from '../../../lib/network/tls/credentials.ts'
import { makeCertificates } from '../../../lib/network/tls/directory.ts'
import { NodeTls } from '../../../lib/server/node-tls.ts'
import { validity } from '../../helpers/tls/certificates.ts'
import { createCa, createLeaf } from '../../helpers/tls/chains.ts'

const endOf = ({ cert }: { readonly cert: string }): number => Date.parse(new X509Certificate(cert).validTo)

const root = await createCa('root', validity(-1, 3))
const renewedRoot = await createCa('root', { ...validity(-1, 900), keyOf: root })
const namesake = await createCa('root', validity(-1, 900))
const issuing = await createCa('issuing', { issuer: root, ...validity(-1, 20) })
const renewedIssuing = await createCa('issuing', { issuer: root, ...validity(-1, 800), keyOf: issuing })
const leaf = await createLeaf(issuing)

t.test('a node reports the end of the chain that lasts longest', async t => {
  const cases = {
    'the root ends first': [[], [issuing, root], root],
    'the node sends the intermediate CA': [[issuing], [root], root],
    'an intermediate CA is trusted without its root': [[issuing, root], [issuing], issuing],
    'the root has been renewed': [[], [issuing, root, renewedRoot], issuing],
    'both CAs have been renewed': [[], [issuing, renewedIssuing, renewedRoot, root], leaf],
    'only the node has the renewed root': [[issuing, renewedRoot], [root], root],
    'another CA has the name of the root': [[], [issuing, root, namesake], root]
  } as const
  for (const [name, [sent, trusted, first]] of Object.entries(cases)) {
    const [cert, ca] = [[leaf, ...sent], trusted].map(links => links.map(link => link.cert).join(''))
    const { expiresAt } = await readTlsFiles({ cert: cert!, key: leaf.key, ca: ca! }, 'n1')
    t.equal(expiresAt, endOf(first), name)
  }
})

t.test('a node warns of a CA that ends soon, unless its certificate does not depend on that CA', async t => {
  const warningsOf = async (files: { cert: string; key: string; ca: string }): Promise<string[]> => {
    const warnings: string[] = []
    const tls = { files, credentials: await readTlsFiles(files, 'n1') }
    const node = new NodeTls({
      env: { now: () => 0, defer: turn => turn(), random: () => 0, after: () => () => {} },
      options: { id: 'n1', advertise: '127.0.0.1:7001', insecure: false, tls, etcdApi: false },
      warn: line => warnings.push(line),
      log: { info: () => {} }
    })
    node.serve(createServer(), unguarded)
    node.stop()
    return warnings
  }
  t.same(await warningsOf({ ...leaf, ca: issuing.cert + root.cert }), [
    "the certificate of this node expires in 3 days or less; it ends with the CA 'CN=root', so renew that CA first"
  ])
  t.same(await warningsOf({ ...(await createLeaf(namesake)), ca: namesake.cert + root.cert }), [])
})

t.test('new and kept certificates end with the chain of their CA', async t => {
  const directory = t.testdir({ 'ca.key': issuing.key })
  const endsWith = async (trusted: readonly { cert: string }[], renew: boolean): Promise<number[]> => {
    writeFileSync(`${directory}/ca.crt`, trusted.map(({ cert }) => cert).join(''))
    const made = await makeCertificates(directory, { nodes: new Map(), clients: ['app'], days: 3_000, renew })
    return made.map(({ expires }) => Date.parse(expires))
  }
  t.same(await endsWith([issuing, root], false), [endOf(root), endOf(root)])
  t.equal(endOf({ cert: readFileSync(`${directory}/app.crt`, 'utf8') }), endOf(root))
  const renewed = endOf(renewedIssuing)
  t.same(await endsWith([issuing, root, renewedIssuing, renewedRoot], true), [renewed, renewed])
  t.same(await endsWith([issuing, root], false), [endOf(root), endOf(root)], 'a kept certificate')
  const expiredRoot = await createCa('root', { ...validity(-2, -1), keyOf: root })
  await t.rejects(endsWith([issuing, expiredRoot], true), { message: /depends on the CA 'CN=root', which has expired/ })
})
