// Which members are sending a large message, by the bytes that arrive from them.
import { t } from 'tap'
import { PartialMessages } from '../../lib/node/health/partial-messages.ts'

t.test('a follower watches its leader, and a leader its peers', async t => {
  const status = { role: 'follower', leader: 'n1' as string | null, peers: [] as string[] }
  const bytes = new Map([
    ['n1', 5_000],
    ['n2', 5_000]
  ])
  const messages = new PartialMessages({ status } as never, { bytesReceived: from => bytes.get(from) ?? null })
  const receive = (from: string, count: number) => bytes.set(from, bytes.get(from)! + count)
  t.same(messages.senders(), [], 'it is not known when these bytes arrived')
  receive('n1', 30_000)
  receive('n2', 30_000)
  t.same(messages.senders(), ['n1'])
  receive('n1', 200)
  t.same(messages.senders(), [], 'pings')
  status.leader = null
  t.same(messages.senders(), [])

  Object.assign(status, { role: 'leader', leader: 'n3', peers: ['n1', 'n2', 'n4'] })
  t.same(messages.senders(), [])
  receive('n2', 30_000)
  t.same(messages.senders(), ['n2'], 'the link to n4 is down')
})

t.test('the bytes of the last leader still count while no leader is known', async t => {
  const status = { role: 'follower', leader: 'n1' as string | null, peers: [] }
  let bytes = 0
  const messages = new PartialMessages({ status } as never, { bytesReceived: () => (bytes += 2_000) })
  messages.senders()
  status.leader = null
  t.strictSame(messages.senders(), ['n1'])
})
