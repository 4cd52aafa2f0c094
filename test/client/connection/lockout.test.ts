// When a client warns that the nodes refuse it, or that it refuses them.
import { t } from 'tap'
import { onLockout } from '../../../lib/client/nodejs/node-net.ts'
import type { ClientLinkHandler } from '../../../lib/network/net.ts'

t.test('a client that has been connected is warned once for each time that it is locked out', async t => {
  const warnings: string[] = []
  const handlers: ClientLinkHandler[] = []
  const link = { send: () => {}, close: () => {} }
  const net = onLockout({ dial: (_, handler) => (handlers.push(handler), link) }, reason => warnings.push(reason))
  const dial = (): ClientLinkHandler => {
    net.dial('n1:7001', { open: () => {}, message: () => {}, closed: () => {} })
    return handlers.at(-1)!
  }
  const refuse = (reason: string): void => dial().closed({ by: 'them', reason, fault: 'refused' })
  refuse('the calls fail with this reason')
  for (const reason of ['first', 'second']) {
    const connected = dial()
    connected.open(link)
    refuse('another node still serves the client')
    connected.closed({ by: 'them', reason: 'the node stops' })
    dial().closed({ by: 'them', reason: 'too many connections', fault: 'full' })
    refuse(reason)
    refuse('the next node refuses the client too')
  }
  t.same(warnings, ['first', 'second'])
})
