// What a client with the peer secret gives to a party that only pretends to be a node.

import { t } from 'tap'
import { clientEnv } from '../../lib/base/process/client-env.ts'
import type { Closed, Link, LinkHandler } from '../../lib/network/net.ts'
import {
  checkProof,
  createChallenge,
  proofSubprotocol,
  provingNet,
  writeVerdict
} from '../../lib/network/secret-proof.ts'

const env = clientEnv()
const secret = Buffer.from('the secret of this cluster')
const newSecret = Buffer.from('the next secret of this cluster')

/** A client that has dialled 10.0.0.1:7001. The test plays the other side. */
function dial({ subprotocol = proofSubprotocol, verifiesNode = true, secrets = [secret] } = {}) {
  const seen = { sent: [] as string[], isOpen: false, closed: null as Closed | null }
  let handler!: LinkHandler
  const link: Link = {
    subprotocol,
    buffered: 0,
    send: bytes => seen.sent.push(Buffer.from(bytes).toString()),
    close: () => handler.closed({ by: 'us', reason: '' }),
    pause: () => {},
    resume: () => {}
  }
  const net = {
    dial: (_: string, given: LinkHandler) => {
      handler = given
      return link
    }
  }
  provingNet(env, net, { secrets, verifiesNode }).dial('10.0.0.1:7001/v1', {
    open: () => void (seen.isOpen = true),
    message: () => {},
    closed: by => void (seen.closed = by)
  })
  handler.open(link)
  const challenge = createChallenge(env)
  if (subprotocol === proofSubprotocol) handler.message(Buffer.from(challenge))
  return { seen, challenge, proof: seen.sent[0] ?? '', answer: (bytes: Uint8Array) => handler.message(bytes) }
}

const anyAddress = (): boolean => true

t.test('both sides prove a secret that they share, also during a rotation', async t => {
  for (const [secrets, ofNode] of [
    [[secret], [secret]],
    [[newSecret, secret], [secret]],
    [[secret], [newSecret, secret]]
  ]) {
    const { seen, challenge, proof, answer } = dial({ secrets: secrets! })
    t.notOk(seen.isOpen, 'the hello waits')
    answer(writeVerdict(checkProof(ofNode!, challenge, proof, address => address === 'ws://10.0.0.1:7001')))
    t.ok(seen.isOpen)
  }
})

t.test('a proof is of no use for another challenge or address', async t => {
  const { challenge, proof } = dial()
  t.notMatch(proof, secret.toString())
  t.match(checkProof([secret], createChallenge(env), proof, anyAddress), { fault: /differ/ })
  t.match(checkProof([secret], challenge, proof.replace('10.0.0.1', '10.0.0.2'), anyAddress), { fault: /differ/ })
  t.match(
    checkProof([secret], challenge, proof, () => false),
    { fault: /has dialled ws:..10.0.0.1:7001/ }
  )
  t.match(checkProof([secret], challenge, '', anyAddress), { fault: /differ/ })
})

t.test('a client opens no link to a party without the secret', async t => {
  const earlier = dial()
  const recorded = writeVerdict(checkProof([secret], earlier.challenge, earlier.proof, anyAddress))
  for (const answerOf of [() => recorded, (proof: string) => Buffer.from(`accepted ${proof.split(' ')[2]}`)]) {
    const { seen, proof, answer } = dial()
    answer(answerOf(proof))
    t.match(seen, { isOpen: false, closed: { fault: 'refused', reason: /its proof is wrong/ } })
  }
  t.match(dial({ subprotocol: 'stretto.v1' }).seen, { isOpen: false, closed: { fault: 'refused' } })
  t.ok(dial({ subprotocol: 'stretto.v1', verifiesNode: false }).seen.isOpen, 'unless it does not verify nodes')
})
