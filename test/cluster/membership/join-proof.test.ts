// Who may join without an operator: nodes with the peer secret or a certificate, and anyone on loopback.
import { t } from 'tap'
import {
  isOpen,
  isProvenJoin,
  joinRefusal,
  needsProofOfMoves,
  proveJoin,
  refuseOpenCluster
} from '../../../lib/cluster/membership/join-proof.ts'
import type { JoinRequest } from '../../../lib/protocol/admin.ts'

const secret = new TextEncoder().encode('a secret of all the nodes')
const other = new TextEncoder().encode('a secret of other nodes')
const clusterId = 'c'.repeat(32)
const request: JoinRequest = { id: 'n4', incarnation: '1'.repeat(16), address: '10.0.0.4:7001', learner: false }
const evidence = { clusterId, clusterTime: 100_000, certifiedNode: null }
const loopback = {
  listen: { host: '127.0.0.1', port: 7001 },
  advertise: '127.0.0.1:7001',
  cluster: new Map([['n1', '127.0.0.1:7001']]),
  peerSecret: null,
  oldPeerSecret: null,
  tls: null,
  insecure: true
}
const far = { ...loopback, advertise: '10.0.0.1:7001' }
const withSecret = { ...far, peerSecret: secret }

t.test('a join proof is valid only for its request, its cluster and a limited time', async t => {
  const proof = proveJoin(secret, clusterId, 100_000, request)
  t.ok(isProvenJoin(withSecret, evidence, request, proof))
  t.ok(isProvenJoin({ ...far, peerSecret: other, oldPeerSecret: secret }, evidence, request, proof))
  t.notOk(isProvenJoin({ ...far, peerSecret: other }, evidence, request, proof))
  t.notOk(isProvenJoin(withSecret, evidence, { ...request, address: '10.0.0.5:7001' }, proof))
  t.notOk(isProvenJoin(withSecret, { ...evidence, clusterId: 'd'.repeat(32) }, request, proof))
  t.notOk(isProvenJoin(withSecret, { ...evidence, clusterTime: 200_000 }, request, proof))
  t.notOk(isProvenJoin(withSecret, evidence, request, { clusterTime: 100_000, mac: new Uint8Array(3) }))
  t.notOk(isProvenJoin(withSecret, evidence, request, null))
  t.equal(proveJoin(null, clusterId, 100_000, request), null)
})

t.test('a certificate proves only the identity of the node that it names', async t => {
  t.ok(isProvenJoin(withSecret, { ...evidence, certifiedNode: 'n4' }, request, null))
  t.ok(isProvenJoin(withSecret, { ...evidence, certifiedNode: '*' }, request, null), 'that of all nodes')
  t.notOk(isProvenJoin(withSecret, { ...evidence, certifiedNode: 'n3' }, request, null))
})

t.test('without a secret, nodes join by themselves on loopback only', async t => {
  t.ok(isProvenJoin(loopback, evidence, request, null))
  t.notOk(isProvenJoin({ ...loopback, peerSecret: secret }, evidence, request, null))
  const open = [
    far,
    { ...loopback, listen: { host: '0.0.0.0', port: 1 } },
    { ...loopback, cluster: new Map([['n2', 'a:1']]) }
  ]
  for (const options of open) {
    t.notOk(isProvenJoin(options, evidence, request, null))
    // The old secret `none` lets members without a secret link, and no strangers in.
    t.notOk(isProvenJoin({ ...options, oldPeerSecret: new Uint8Array(0) }, evidence, request, null))
    t.ok(isOpen(options))
    t.throws(() => refuseOpenCluster(options), { code: 'BAD_REQUEST', message: /needs a peer secret: run 'openssl/ })
  }
  const tls = { files: { cert: '', key: '', ca: '' }, credentials: { cert: '', key: '', ca: '', expiresAt: 0 } }
  t.ok(isOpen({ ...far, tls }), 'also besides TLS, where plaintext is accepted')
  t.notOk(isOpen({ ...far, tls, insecure: false }))
  t.doesNotThrow(() => refuseOpenCluster(loopback))
  t.doesNotThrow(() => refuseOpenCluster(withSecret))
})

t.test('a change of address needs a proof once all members have a secret', t => {
  t.ok(needsProofOfMoves(withSecret))
  t.notOk(needsProofOfMoves({ ...withSecret, oldPeerSecret: new Uint8Array(0) }), 'some have no secret yet')
  t.notOk(needsProofOfMoves(far), 'an open cluster has nothing to prove with')
  t.end()
})

t.test('a node is refused only if links need a secret that it lacks', async t => {
  const none = new Uint8Array(0)
  const cases: [ofCluster: Uint8Array | null, old: Uint8Array | null, ofNode: Uint8Array | null, refused: boolean][] = [
    [null, null, null, false],
    [secret, null, secret, false],
    [secret, null, null, true],
    [secret, null, other, true],
    [secret, none, null, false],
    [secret, other, other, false],
    [secret, other, null, true]
  ]
  for (const [peerSecret, oldPeerSecret, ofNode, isRefused] of cases) {
    const proof = proveJoin(ofNode, clusterId, 100_000, request)
    const refusal = joinRefusal({ ...far, peerSecret, oldPeerSecret }, clusterId, request, proof)
    if (isRefused) t.match(refusal, /^n4 lacks the peer secret .* --peer-secret-file/)
    else t.equal(refusal, null)
  }
})
