// What connects an application with the thread of its node: the link, the log, errors, and the choice of the thread.
import { once } from 'node:events'
import { setImmediate as turn } from 'node:timers/promises'
import { createServer, type TLSSocket } from 'node:tls'
import { MessageChannel, type Worker } from 'node:worker_threads'
import { type Test, t } from 'tap'
import { unguarded } from '../../../lib/base/process/guard.ts'
import { readEmbeddedOptions } from '../../../lib/embedded/read-options.ts'
import { chooseThread } from '../../../lib/embedded/store-server.ts'
import { createSharedCounter, type LogLine } from '../../../lib/embedded/thread/messages.ts'
import { NodeThread, nodeWorkerCode } from '../../../lib/embedded/thread/node-thread.ts'
import { PortClientLink, PortNodeLink } from '../../../lib/embedded/thread/port-link.ts'
import { createPortLog, receiveLogLine, unreadLinesMax } from '../../../lib/embedded/thread/port-log.ts'
import { fromSentError, toSentError } from '../../../lib/embedded/thread/sent-error.ts'
import { ThreadedServer } from '../../../lib/embedded/thread/threaded-server.ts'
import { type NodeLog, silentLog } from '../../../lib/node/run/log.ts'
import type { ServerOptions } from '../../../lib/options/options.ts'
import { OpenError } from '../../../lib/storage/log/errors.ts'
import { until } from '../../helpers/time/awaited.ts'
import { realEnv } from '../../helpers/time/real-time.ts'
import { CertificateDirectory, TestAuthority } from '../../helpers/tls/certificates.ts'

/** Both ends of an open link in this thread, with what each has received. */
async function openLink(t: Test) {
  const { port1, port2 } = new MessageChannel()
  const unreadBytes = createSharedCounter()
  const atClient: unknown[] = []
  const atNode: unknown[] = []
  const connection = {
    message: (bytes: Uint8Array) => atNode.push(bytes[0]),
    closed: ({ by }: { readonly by: string }) => atNode.push(by)
  }
  const node = new PortNodeLink(realEnv, { guard: unguarded, accept: () => connection as never }, port2, unreadBytes)
  const client = new PortClientLink(realEnv, unguarded, port1, unreadBytes, {
    open: () => atClient.push('open'),
    message: bytes => atClient.push(bytes.buffer.byteLength),
    closed: ({ by }) => atClient.push(by)
  })
  t.teardown(() => client.close())
  await until('the open link', () => atClient.shift() === 'open')
  let arrivals = 0
  port2.on('message', () => arrivals++)
  const arrived = (count: number) => until('the messages at the port', () => arrivals === count)
  return { client, node, atClient, atNode, arrived }
}

function loadServer(options: ServerOptions, log: NodeLog): Promise<ThreadedServer> {
  const code = nodeWorkerCode()
  return ThreadedServer.load({ env: realEnv, options, log, createThread: parts => new NodeThread({ ...parts, code }) })
}

t.test('the node frees only a message that is its own, which arrives whole', async t => {
  const { node, atClient } = await openLink(t)
  const [own, shared] = [new Uint8Array(40_000), new Uint8Array(50_000)]
  node.send(own, true)
  node.send(shared)
  await until('both messages', () => atClient.length === 2)
  t.strictSame([atClient, own.length, shared.length, node.buffered], [[40_000, 50_000], 0, 50_000, 0])
})

t.test('the node sees what the application has not received, and its close comes last', async t => {
  const { node, atClient, atNode } = await openLink(t)
  node.send(new Uint8Array(8_192).subarray(0, 100))
  node.send(new Uint8Array(20))
  t.equal(node.buffered, 120)
  node.close()
  await until('the end of the link', () => atClient.length === 3)
  t.same([atClient, atNode, node.buffered], [[100, 20, 'them'], ['us'], 0])
})

t.test('a paused link keeps the messages of the client in their order', async t => {
  const { client, node, atNode, arrived } = await openLink(t)
  node.pause()
  node.pause()
  for (const byte of [1, 2, 3]) client.send(Uint8Array.of(byte))
  await arrived(3)
  node.resume()
  t.same(atNode, [])
  node.resume()
  client.send(Uint8Array.of(4))
  await until('the messages', () => atNode.length === 4)
  t.same(atNode, [1, 2, 3, 4])
})

t.test('a link that is resumed delivers what it has kept, although nothing more arrives', async t => {
  const { client, node, atNode, arrived } = await openLink(t)
  node.pause()
  client.send(Uint8Array.of(1))
  await arrived(1)
  node.resume()
  await turn()
  t.same(atNode, [1])
})

t.test('lines for a blocked application are limited, and the loss is logged', async t => {
  const unreadLines = createSharedCounter()
  const lines: LogLine[] = []
  const log = createPortLog(['info', 'warn'], unreadLines, line => lines.push(line))
  t.equal(log.debug, undefined)
  for (let count = 0; count < unreadLinesMax + 7; count++) log.info({}, 'a line')
  t.equal(lines.length, unreadLinesMax)
  for (const line of lines.splice(0)) receiveLogLine({ ...log, info: () => {} }, unreadLines, line)
  log.info({}, 'the next line')
  t.match(lines, [
    { level: 'warn', facts: { event: 'finding', dropped: 7 }, text: /^7 lines of this log were dropped/ },
    { text: 'the next line' }
  ])
})

t.test('an error keeps its class, its properties and its cause', async t => {
  const sent = new OpenError('locked', 'in use', Object.assign(new Error('busy'), { code: 'EBUSY', retry: () => {} }))
  const received = fromSentError(structuredClone(toSentError(sent)))
  t.ok(received instanceof OpenError)
  t.match(received, {
    name: 'StrettoError',
    fault: 'locked',
    code: 'BAD_REQUEST',
    message: 'in use',
    stack: sent.stack
  })
  t.match(received.cause, { message: 'busy', code: 'EBUSY' })
})

t.test('by default only a node with other nodes gets a thread, and only if it has the memory', async t => {
  const alone = { id: 'n1', cluster: new Map([['n1', 'a:1']]), join: [], dnsCluster: null }
  const ample = { memoryLimit: 0, maySync: true }
  const small = { memoryLimit: 256 * 2 ** 20, maySync: true }
  t.same(chooseThread(undefined, alone, small), { isThread: false, reason: null })
  t.same(chooseThread(true, alone, small), { isThread: true })
  t.same(chooseThread(undefined, alone, { ...small, maySync: false }), { isThread: true }, 'it cannot run without one')
  const dnsCluster = { host: 'nodes', port: 1, members: 3, statedPort: null, hasGivenId: false }
  for (const others of [{ cluster: new Map([['n2', 'b:1']]) }, { join: ['b:1'] }, { dnsCluster }]) {
    const options = { ...alone, ...others }
    t.same(chooseThread(undefined, options, ample), { isThread: true })
    t.same(chooseThread(false, options, ample), { isThread: false, reason: null })
    t.match(chooseThread(undefined, options, small), { isThread: false, reason: /memory/ })
  }
})

t.test('the client dials with the certificate that the node has taken over', async t => {
  const directory = new CertificateDirectory()
  const authority = await TestAuthority.create()
  const tls = directory.write('n1', await authority.node('n1'))
  const given = { id: 'n1', listen: '127.0.0.1:0', dataDir: directory.file('data'), ballast: '0', tls }
  const texts: string[] = []
  const keep = (_: object, text: string): void => void texts.push(text)
  const log = { info: keep, warn: keep, error: keep }
  const server = await loadServer(await readEmbeddedOptions(given, []), log)
  const other = createServer({ ...(await authority.node('n2')), requestCert: true }).listen(0, '127.0.0.1')
  t.teardown(async () => {
    other.close()
    await server.stop()
    directory.remove()
  })
  await Promise.all([server.start(), once(other, 'listening')])
  const net = server.dialNet()
  const shownSerial = async (): Promise<string> => {
    const { port } = other.address() as { readonly port: number }
    net.dial(`127.0.0.1:${port}/v1`, { open: () => {}, message: () => {}, closed: () => {} })
    const [socket] = (await once(other, 'secureConnection')) as [TLSSocket]
    const { serialNumber } = socket.getPeerCertificate()
    socket.destroy()
    return serialNumber
  }
  const before = await shownSerial()
  directory.write('n1', await authority.node('n1'))
  await until('the new certificate', () => texts.some(text => text.startsWith('new certificate in use')))
  t.not(await shownSerial(), before)
})

function singleNode(t: Test) {
  return readEmbeddedOptions({ id: 'n1', listen: '127.0.0.1:0', dataDir: t.testdir({}), ballast: '0' }, [])
}

t.test('a thread that has not answered for its status is not asked again', async t => {
  // It answers only for its readiness, with the kinds of all messages that it has received.
  const code = `
    const { port } = process.getBuiltinModule('node:worker_threads').workerData
    const reasons = []
    port.on('message', ({ kind }) => {
      if (kind === 'stop') port.postMessage({ kind: 'result', step: kind, error: null })
      else if (kind === 'readiness') port.postMessage({ kind, readiness: { reasons } })
      else reasons.push(kind)
    })`
  const thread = new NodeThread({ code, options: await singleNode(t), log: silentLog, notify: () => {} })
  t.teardown(() => thread.stop())
  t.strictSame([thread.status(), thread.status()], [null, null])
  t.strictSame(await new Promise(resolve => thread.askReadiness(resolve)), { reasons: ['status'] })
})

t.test('the end of a thread closes each of its links with the reason, and the readiness follows it', async t => {
  const started = once(process, 'worker') as Promise<[Worker]>
  const server = await loadServer(await singleNode(t), silentLog)
  t.teardown(() => server.stop().catch(() => {}))
  await server.start()
  await until('the node to be ready', async () => (await server.askReadiness()).ready)
  const ends: object[] = []
  const dial = (): Promise<unknown> =>
    new Promise(open => void server.dialOwn({ open, message: () => {}, closed: end => ends.push(end) }))
  await Promise.all([dial(), dial()])
  const [worker] = await started
  // The thread ends before it can close a link itself.
  const terminated = worker.terminate()
  const stopped = server.stop().catch(() => {})
  await Promise.all([terminated, stopped])
  await turn()
  const reason = 'the node has been stopped'
  t.strictSame(ends, [
    { by: 'them', reason },
    { by: 'them', reason }
  ])
  t.match(await server.askReadiness(), { ready: false, reasons: [reason] })
})
