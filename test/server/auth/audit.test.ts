// The audit log of requests over HTTP: one event for each, with its address, and never a whole key.
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../../lib/embedded/embed.ts'
import { NodeWithUsers } from '../../helpers/cluster/node-with-users.ts'

interface Line {
  readonly event?: string
  readonly address?: string
  readonly action?: string
  readonly target?: string
  readonly refused?: string | null
}

/** What the events say of requests for keys. */
function summaryOf(lines: readonly Line[]): string[] {
  return lines
    .filter(({ event, action }) => event === 'audit' && /^(get|put|delete|request|\/.*)$/.test(action!))
    .map(({ address, action, target, refused }) => `${address} ${action} ${target} ${refused}`)
}

t.test('a request for a key over HTTP is one event with its address', async t => {
  const harness = await NodeWithUsers.start(t, { audit: 'writes' })
  const login = `Basic ${Buffer.from('eve:pass:word').toString('base64')}`
  const ask = async (method: string, path: string, authorization?: string): Promise<number> =>
    (await harness.get(`/v1/kv/${path}`, authorization, method)).status
  harness.lines.length = 0
  t.equal(await ask('PUT', 'a/secret-1', login), 200)
  t.equal(await ask('PUT', 'a/secret-1?if-revision=1', login), 409)
  t.equal(await ask('GET', 'a/secret-1', login), 200)
  t.equal(await ask('DELETE', 'a/secret-1', login), 200)
  t.equal(await ask('GET', 'b/c/secret-2', login), 403)
  t.equal(await ask('PUT', 'b%2Fc%2Fsecret-2', login), 403)
  t.equal(await ask('PUT', 'b/c%2Fsecret-3?if-revision=1'), 401)
  t.equal(await ask('GET', '%x/secret-4'), 401)
  t.same(summaryOf(harness.lines), [
    '127.0.0.1 put a/ null',
    '127.0.0.1 put a/ CONDITION_FAILED',
    '127.0.0.1 delete a/ null',
    '127.0.0.1 get b/c/ PERMISSION_DENIED',
    '127.0.0.1 put b/c/ PERMISSION_DENIED',
    '127.0.0.1 /v1/kv/ b/c/ UNAUTHENTICATED',
    '127.0.0.1 /v1/kv/  UNAUTHENTICATED'
  ])
  t.notMatch(JSON.stringify(harness.lines), /secret-/)
})

t.test('by default only what a user may not do is an event', async t => {
  const harness = await NodeWithUsers.start(t)
  const login = `Basic ${Buffer.from('eve:pass:word').toString('base64')}`
  for (const path of ['a/x', 'a/x?if-revision=1', 'b/x']) await harness.get(`/v1/kv/${path}`, login, 'PUT')
  t.same(summaryOf(harness.lines), ['127.0.0.1 put b/ PERMISSION_DENIED'])
})

t.test('a write over HTTP is an event of the node that was asked', async t => {
  const directory = t.testdir({})
  const ports = await freePorts(3)
  const cluster = Object.fromEntries(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const lines: Record<string, Line[]> = {}
  const logOf = (id: string) => {
    const own: Line[] = []
    lines[id] = own
    const log = (line: Line): void => void own.push(line)
    return { info: log, warn: log, error: log, fatal: log }
  }
  const stores = await Promise.all(
    Object.keys(cluster).map(id =>
      startStore({ id, cluster, thread: false, dataDir: join(directory, id), audit: 'writes', log: logOf(id) })
    )
  )
  t.teardown(() => Promise.all(stores.map(store => store.stop())))
  await Promise.all(stores.map(store => store.ready()))
  for (const [id, address] of Object.entries(cluster)) {
    t.equal((await fetch(`http://${address}/v1/kv/${id}/x`, { method: 'PUT', body: '1' })).status, 200)
  }
  for (const id of Object.keys(cluster)) {
    // The leader can also report a write that came through another node, with the port of that node.
    const asked = summaryOf(lines[id]!).filter(line => !line.startsWith('127.0.0.1:'))
    t.same(asked, [`127.0.0.1 put ${id}/ null`])
  }
})
