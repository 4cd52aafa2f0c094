// The rules by which the port of a node keeps, refuses and closes connections.
import fc from 'fast-check'
import t from 'tap'
import { type ConnectionLimits, connectionLimitsFor } from '../../lib/server/http/connection-limits.ts'
import { type ConnectionKind, ConnectionTable } from '../../lib/server/http/connection-table.ts'
import { AccountChecker } from '../../lib/sim/checks/accounts.ts'

const limits: ConnectionLimits = { link: 2, http: 2, membership: 1, peer: 1, total: 8 }

function createPort() {
  const timers = new Map<() => void, number>()
  const lines: object[] = []
  let now = 5000
  let ports = 0
  const after = (ms: number, call: () => void) => {
    timers.set(call, now + ms)
    return () => void timers.delete(call)
  }
  const accounts = new AccountChecker()
  const audit = accounts.auditOf({ name: 'n1' })
  const table = new ConnectionTable({ now: () => now, after, audit }, { warn: facts => lines.push(facts) }, limits)
  const connect = (remoteAddress = 'a', remotePort = ++ports) => {
    const socket = { remoteAddress, remotePort, isOpen: true, destroy: () => void (socket.isOpen = false) }
    return Object.assign(socket, { closed: table.accept(socket) })
  }
  const advance = (ms: number): void => {
    accounts.checkSums()
    now += ms
    for (const [call, at] of timers) if (at <= now && timers.delete(call)) call()
  }
  return { table, lines, connect, advance }
}

void t.test('every limit of descriptors leaves room for files, peers and probes', async t => {
  const clientsAt = (descriptors: number) => {
    const { link, http } = connectionLimitsFor(descriptors)
    return `${link} ${http}`
  }
  t.strictSame([64, 1024, 4096, 65_536, Infinity].map(clientsAt), [
    '8 4',
    '384 192',
    '1536 768',
    '4096 12288',
    '4096 16384'
  ])
  const wrong = Array.from({ length: 100_000 }, (_, at) => at + 80).filter(descriptors => {
    const { link, http, membership, total } = connectionLimitsFor(descriptors)
    return descriptors - total < Math.max(64, descriptors / 4) || total - link - http - membership < total / 8
  })
  t.strictSame(wrong, [])
})

void t.test('connections are admitted exactly up to the limits, and only borrowers lose their room', async t => {
  const step = fc.record({
    action: fc.constantFrom('connect', 'connect', 'admit', 'admit', 'close', 'wait'),
    kind: fc.constantFrom('link', 'http', 'membership', 'peer'),
    choice: fc.nat(99)
  })
  const property = fc.property(fc.array(step, { minLength: 100, maxLength: 200 }), steps => {
    const { table, connect, advance } = createPort()
    const sockets = [connect()]
    const admitted = new Map<(typeof sockets)[number], ConnectionKind>()
    const countOpen = (): number => sockets.filter(({ isOpen }) => isOpen).length
    return steps.every(({ action, kind: drawn, choice }) => {
      const socket = sockets[choice % sockets.length]!
      if (action === 'connect') {
        const expected = Math.min(limits.total, countOpen() + 1)
        sockets.push(connect(`host ${choice % 3}`))
        if (!sockets.at(-1)!.isOpen || countOpen() !== expected) return false
      } else if (action === 'close') {
        socket.destroy()
        socket.closed()
        admitted.delete(socket)
      } else if (action === 'wait') advance(choice * 200)
      else if (socket.isOpen) {
        const kind = admitted.get(socket) ?? drawn
        const ofKind = (wanted: ConnectionKind) => sockets.filter(each => admitted.get(each) === wanted)
        const unused = (): number => limits.link + limits.http - ofKind('link').length - ofKind('http').length
        const hasRoom = admitted.has(socket) || ofKind(kind).length < limits[kind] || (kind === 'http' && unused() > 0)
        if ((table.admit(socket, kind) === null) !== hasRoom) return false
        if (hasRoom) admitted.set(socket, kind)
        if (unused() < 0) admitted.delete(ofKind('http').at(-1)!)
      }
      return [...admitted.keys()].every(({ isOpen }) => isOpen)
    })
  })
  t.doesNotThrow(() => fc.assert(property))
})

void t.test('each kind has all its room again, however earlier connections have ended', async t => {
  const kinds = ['link', 'http', 'membership', 'peer'] as const
  const step = fc.record({
    action: fc.constantFrom('connect', 'connect', 'admit', 'admit', 'request', 'respond', 'close', 'wait'),
    kind: fc.constantFrom(...kinds),
    choice: fc.nat(99)
  })
  const property = fc.property(fc.noBias(fc.array(step, { minLength: 100, maxLength: 200 })), steps => {
    const { table, connect, advance } = createPort()
    const sockets = [connect()]
    const responses: (() => void)[] = []
    // Ports are reused, connections change their kind, and events arrive after the end of their connection.
    for (const { action, kind, choice } of steps) {
      const socket = sockets.at(-1 - (choice % Math.min(sockets.length, limits.total)))!
      if (action === 'connect') sockets.push(connect(`host ${choice % 3}`, choice % 5))
      else if (action === 'admit') table.admit(socket, kind)
      else if (action === 'request') responses.push(table.beginRequest(socket))
      else if (action === 'respond') responses.pop()?.()
      else if (action === 'close') socket.closed()
      else advance(choice * 200)
    }
    for (const socket of sockets) socket.closed()
    const fresh = Array.from({ length: limits.total }, () => connect())
    const countAdmitted = (kind: ConnectionKind): number =>
      Array.from({ length: limits[kind] + 1 }, () => table.admit(connect(), kind)).filter(text => text === null).length
    return fresh.every(({ isOpen }) => isOpen) && kinds.every(kind => countAdmitted(kind) === limits[kind])
  })
  t.doesNotThrow(() => fc.assert(property))
})

void t.test('a burst displaces neither a connection of another host nor a probe that is in use', async t => {
  const { table, connect } = createPort()
  const [peer, probe, silent] = [connect('b'), connect(), connect()]
  for (let count = 0; count < 50; count++) {
    connect()
    table.beginRequest(probe)()
  }
  t.strictSame([peer.isOpen, probe.isOpen, silent.isOpen], [true, true, false])
})

void t.test('only a connection of HTTP that has been idle for 10 s makes room, and only for its own kind', async t => {
  const { table, connect, advance } = createPort()
  for (const socket of [connect(), connect()]) table.admit(socket, 'link')
  const [probe, busy, idle] = [connect(), connect(), connect()]
  for (const socket of [busy, idle]) table.admit(socket, 'http')
  for (const socket of [probe, busy, idle]) table.beginRequest(socket)()
  table.beginRequest(busy)
  table.beginRequest(busy)()
  const isAdmitted = (kind: ConnectionKind): boolean => table.admit(connect(), kind) === null
  advance(9999)
  t.notOk(isAdmitted('http'))
  advance(1)
  t.strictSame((['peer', 'peer', 'http', 'http'] as const).map(isAdmitted), [true, false, true, false])
  t.strictSame([probe.isOpen, busy.isOpen, idle.isOpen], [true, true, false])
})

void t.test('HTTP returns borrowed room: first an idle connection, then the newest, each after a second', async t => {
  const { table, lines, connect, advance } = createPort()
  const sockets = Array.from({ length: 4 }, () => connect())
  const open = (): number[] => sockets.flatMap(({ isOpen }, at) => (isOpen ? [at] : []))
  for (const socket of sockets) t.equal(table.admit(socket, 'http'), null)
  table.beginRequest(sockets[1]!)()
  t.equal(table.admit(connect(), 'link'), null)
  t.strictSame(lines, [], 'the end of an idle connection is no reason for a warning')
  t.equal(table.admit(connect(), 'link'), null)
  t.match(lines, [{ kind: 'http', limit: 2 }])
  advance(999)
  t.strictSame(open(), [0, 1, 2, 3], 'responses can still be sent')
  t.match(table.admit(sockets[3]!, 'http'), 'it has 2 connections', 'a further request is refused')
  advance(1)
  t.strictSame(open(), [0, 2])
})

void t.test('connections that have lost their room do not displace peers and probes', async t => {
  const { table, connect } = createPort()
  for (const kind of ['http', 'http', 'http', 'http', 'link', 'link'] as const) table.admit(connect(), kind)
  t.ok(Array.from({ length: 4 }, () => connect()).every(({ isOpen }) => isOpen))
})

void t.test('an idle pool in borrowed room locks other clients of HTTP out for only a second', async t => {
  const { table, connect, advance } = createPort()
  for (const socket of Array.from({ length: 4 }, () => connect())) {
    table.admit(socket, 'http')
    table.beginRequest(socket)()
  }
  advance(999)
  t.match(table.admit(connect(), 'http'), 'it has 4 connections')
  advance(1)
  t.equal(table.admit(connect(), 'http'), null)
})

void t.test('refused connections are closed after a second, and logged once a minute', async t => {
  const { table, lines, connect, advance } = createPort()
  const sockets = Array.from({ length: 63 }, () => {
    advance(1000)
    const socket = connect()
    table.admit(socket, 'link')
    return socket
  })
  t.strictSame(
    sockets.flatMap(({ isOpen }, at) => (isOpen ? [at] : [])),
    [0, 1, 62]
  )
  const line = { event: 'connections', kind: 'link', limit: 2, address: 'a' }
  t.strictSame(
    lines,
    [0, 59].map(suppressed => ({ ...line, suppressed }))
  )
})

void t.test('a connection replaces an earlier one from the same port, whose late events change nothing', async t => {
  const { table, connect } = createPort()
  const first = connect('a', 5000)
  table.admit(first, 'peer')
  const second = connect('a', 5000)
  t.notOk(first.isOpen)
  first.closed()
  t.equal(table.admit(second, 'peer'), null)
  t.match(table.admit(connect(), 'peer'), 'which is the limit')
  second.closed()
  table.beginRequest(second)()
  table.admit(second, 'peer')
  t.equal(table.admit(connect(), 'peer'), null)
})
