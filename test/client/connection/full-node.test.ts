// A node that has its largest number of connections: a place can become free, so calls wait for one
// until their timeouts.
import { t } from 'tap'
import { Client } from '../../../lib/client/kv-client.ts'
import type { ClientLink, ClientLinkHandler } from '../../../lib/network/net.ts'
import { hurried } from '../../helpers/time/auto-advancing-time.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

t.test('a call waits for a free connection, and then fails with an error that allows a retry', async t => {
  const env = hurried(new VirtualTime(), 'client')
  let dials = 0
  const closed: ClientLink = { send: () => {}, close: () => {} }
  const dial = (_address: string, handler: ClientLinkHandler): ClientLink => {
    dials++
    env.defer(() => handler.closed({ by: 'them', reason: 'it has 4096 connections', fault: 'full' }))
    return closed
  }
  const db = new Client<string>({ env, net: { dial } }, ['node:7001'])
  t.teardown(() => db.close())
  const begun = env.now()
  const error = {
    code: 'OVERLOADED',
    retryable: true,
    fate: 'not-applied',
    message: /node:7001: it has 4096 connections/
  }
  await Promise.all([
    t.rejects(db.put('a', 'x', { timeout: 300 }), error),
    t.rejects(db.get('a', { timeout: 300 }), error)
  ])
  t.ok(env.now() - begun >= 300, 'not before the timeout')
  t.ok(dials > 2, `${dials} attempts`)
})
