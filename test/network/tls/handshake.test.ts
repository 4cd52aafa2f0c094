// The handshake between nodes with TLS, and during a change of the peer secret.
import { t } from 'tap'
import { Dialler } from '../../../lib/network/dialler.ts'
import { Handshake, type HandshakeHandler, type Identity } from '../../../lib/network/handshake.ts'
import { MemoryNet, MemoryNetwork } from '../../../lib/network/memory-net.ts'
import type { Link, LinkHandler } from '../../../lib/network/net.ts'
import type { CertifiedIdentity } from '../../../lib/network/tls/identity.ts'
import { type MemberKey, memberKey } from '../../../lib/raft/types.ts'
import { listen } from '../../helpers/suites/net.ts'
import { realEnv } from '../../helpers/time/real-time.ts'

const keyOf = (id: string): MemberKey => memberKey(id, '0'.repeat(16))
const none = new Uint8Array(0)
const [old, next] = ['the old secret of all', 'the next secret of all'].map(text => new TextEncoder().encode(text))
const shared = { env: realEnv, clusterId: 'c'.repeat(32), boot: 1, machine: [1, 1] } as const
const n1: CertifiedIdentity = { commonName: 'n1', node: 'n1' }
const n2: CertifiedIdentity = { commonName: 'n2', node: 'n2' }
const alice: CertifiedIdentity = { commonName: 'alice', node: null }

interface Side {
  readonly identity: Identity
  /** That of this side, as the other one sees it. */
  readonly certificate?: CertifiedIdentity | null | undefined
}

function identity(id: string, secret: Uint8Array = none, oldSecret: Uint8Array | null = null): Identity {
  return { ...shared, self: keyOf(id), secret, oldSecret }
}

/** Runs both sides to their end; returns `proven`, or why one has refused. */
function shake(dialler: Side, listener: Side): string {
  let result = ''
  const outcome: HandshakeHandler = {
    admit: () => null,
    checkProven: () => null,
    proven: () => {
      result ||= 'proven'
      return { open: () => {}, message: () => {}, closed: () => {} }
    },
    failed: (_, found) => {
      result = found?.text ?? 'ended'
    }
  }
  const queue: (() => void)[] = []
  const ends: LinkHandler[] = []
  const linkTo = (other: number, certificate: Side['certificate']): Link => ({
    certificate,
    buffered: 0,
    send: bytes => void queue.push(() => ends[other]!.message(bytes)),
    pause: () => {},
    resume: () => {},
    close: () => void queue.push(() => ends[0]!.closed({ by: 'them', reason: 'closed' }))
  })
  ends[0] = new Handshake(dialler.identity, 'dialler', null, outcome)
  ends[1] = Handshake.accept(listener.identity, linkTo(0, dialler.certificate), outcome)
  ends[0].open(linkTo(1, listener.certificate))
  for (let step = queue.shift(); step !== undefined; step = queue.shift()) step()
  for (const end of ends) end.closed({ by: 'us', reason: 'the test is over' })
  return result
}

const ofAll = { commonName: 'nodes', node: '*' }

t.test('a certificate must name its node, unless both sides know a secret', async t => {
  const listener = { identity: identity('n1'), certificate: n1 }
  const secret = { identity: identity('n1', old), certificate: n1 }
  const cases: readonly (readonly [Side, Side, RegExp])[] = [
    [{ identity: identity('n2'), certificate: n2 }, listener, /^proven$/],
    [{ identity: identity('n2'), certificate: ofAll }, { ...listener, certificate: ofAll }, /^proven$/],
    [{ identity: identity('n2'), certificate: n1 }, listener, /^n2 uses the certificate of n1$/],
    [{ identity: identity('n2'), certificate: alice }, listener, /^n2 uses a certificate that names no node \(alice\)/],
    [{ identity: identity('n2'), certificate: null }, listener, /^n2 has no certificate: start it with --tls-cert$/],
    [{ identity: identity('n2', old), certificate: alice }, secret, /^proven$/],
    [{ identity: identity('n2', next), certificate: alice }, secret, /^the peer secrets of the two nodes differ$/],
    [{ identity: identity('n2'), certificate: n2 }, { ...listener, certificate: alice }, /^n1 uses a certificate that/]
  ]
  for (const [dialler, to, result] of cases) t.match(shake(dialler, to), result)
})

t.test('an empty old secret lets nodes in, and no client with a certificate', async t => {
  const listener = { identity: identity('n1', next, none), certificate: n1 }
  t.equal(shake({ identity: identity('n2') }, { identity: listener.identity }), 'proven')
  t.match(shake({ identity: identity('n2'), certificate: alice }, listener), /secrets of the two nodes differ/)
})

t.test('during a change of the secret, a dialler finds the one that the other side uses', async t => {
  for (const known of [identity('n1', old), identity('n1', next), identity('n1', next, old)]) {
    const network = new MemoryNetwork()
    const idle = { open: () => {}, message: () => {}, closed: () => {} }
    const checks = { admit: () => null, checkProven: () => null }
    await listen(new MemoryNet(network, realEnv, 'n1'), 'n1:1', link =>
      Handshake.accept(known, link, { ...checks, proven: () => idle, failed: () => {} })
    )
    const refusals: string[] = []
    await new Promise<void>(resolve => {
      const dialler = new Dialler(new MemoryNet(network, realEnv, 'n2'), identity('n2', next, old), null, ['n1:1'], {
        ...checks,
        isWanted: () => true,
        proven: () => {
          dialler.stop()
          resolve()
          return idle
        },
        failed: reason => void refusals.push(reason)
      })
      dialler.dial()
    })
    t.ok(refusals.length <= 1, refusals.join(', '))
  }
})
