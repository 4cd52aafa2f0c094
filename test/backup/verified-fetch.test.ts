// The certificate of a bucket is found in a resumed TLS session, in the form that each release of Node gives it.
import { X509Certificate } from 'node:crypto'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { connect, createServer } from 'node:tls'
import { t } from 'tap'
import { certificateInSession } from '../../lib/backup/stores/verified-fetch.ts'
import { TestAuthority } from '../helpers/tls/certificates.ts'

void t.test('a session has the certificate of its server, with or without a header of Node', async t => {
  const credentials = await (await TestAuthority.create()).node('n1')
  const server = createServer(credentials, socket => socket.resume()).listen(0, '127.0.0.1')
  t.teardown(() => void server.close())
  await once(server, 'listening')
  const socket = connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, ca: credentials.ca })
  const [session] = (await once(socket.resume(), 'session')) as [Buffer]
  socket.destroy()
  const { fingerprint256 } = new X509Certificate(credentials.cert)
  const header = Buffer.from('\0nodejs:tls:session:2\0\x01\0\x09127.0.0.1')
  for (const each of [session, Buffer.concat([header, session])])
    t.equal(certificateInSession(each)?.fingerprint256, fingerprint256)
  for (const each of [header, session.subarray(0, -1), Buffer.alloc(0)]) t.equal(certificateInSession(each), null)
})
