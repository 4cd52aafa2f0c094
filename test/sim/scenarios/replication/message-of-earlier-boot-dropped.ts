// A late message of an earlier boot arrives before the next boot is connected, or not at all.

import { PeerTransport } from '../../../../lib/network/peer-transport.ts'
import { memberKey } from '../../../../lib/raft/types.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { memoryRig } from '../../../helpers/node/transport-harness.ts'

const member = (id: string) => {
  const incarnation = id.slice(1).padStart(16, '0')
  return { key: memberKey(id, incarnation), id, incarnation, address: `${id}:7000` }
}
const [one, two] = [member('n1'), member('n2')]

export async function scenario(): Promise<void> {
  const rig = memoryRig()
  /** Boot numbers of the peer that n1 was connected to, and how many of them there were at each message that it got. */
  const boots: number[] = []
  const messages: number[] = []
  let isConnected = false
  const start = (self: typeof one, boot: number): PeerTransport => {
    const transport = new PeerTransport({
      env: rig.env(self.id),
      net: rig.net(self.id),
      listen: self.address,
      self: self.key,
      clusterId: '0'.repeat(32),
      boot,
      machine: [1, 1],
      secret: new Uint8Array(4),
      bootstrapMembership: null
    })
    transport.receive({
      message: () => messages.push(boots.length),
      forwarded: () => {},
      asked: () => {},
      chunk: () => {},
      connected: (_, info) => (self === one ? boots.push(info.boot) : (isConnected = true)),
      disconnected: () => {}
    })
    transport.listen(() => {})
    rig.time.run(1)
    return transport
  }
  rig.fabric.delayMs = () => 1
  const transport = start(one, 1)
  const before = start(two, 5)
  before.connect([one])
  rig.time.run(1)
  transport.connect([two])
  rig.time.until(() => isConnected)
  rig.fabric.delayMs = () => 300
  const message = { kind: 'append-reply', match: 10, reject: null, round: 0, leaseMs: 0 } as const
  before.send({ from: two.key, to: one.key, term: 1, message })
  rig.fabric.delayMs = () => 1
  rig.time.run(10)
  before.close(() => {})
  rig.time.run(10)
  start(two, 6).connect([one])
  check(
    rig.time.until(() => boots.at(-1) === 6, 2_000),
    'IL1',
    () => 'n2 is connected again'
  )
  rig.time.run(2_000)
  check(!messages.includes(boots.length), 'IP4', () => 'an acknowledgement of boot 5 counts for boot 6')
}
