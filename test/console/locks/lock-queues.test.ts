// Who holds locks, semaphores and elections, and who waits, as the console shows it.
import { hostname } from 'node:os'
import { t } from 'tap'
import { connect } from '../../../lib/client/client.ts'
import { loadQueues, queuesMax } from '../../../lib/console/locks/lock-queues.ts'
import { startClients } from '../../helpers/client/single-node-store.ts'

t.test('each namespace has its own locks, semaphores and elections', async t => {
  const [db] = await startClients(t, 1)
  const reader = connect(
    (await db!.cluster.members()).map(({ address }) => address),
    { valueEncoding: 'bytes' }
  )
  t.teardown(() => reader.close())
  const team = db!.namespace('team-a/')
  const held = [await db!.lock('nightly'), await team.lock('import'), await team.semaphore('api', 2).acquire()]
  const second = team.lock('import', { wait: '1m' })

  const shown = async (namespace: string): Promise<string[]> =>
    (await loadQueues(reader, [namespace])).map(
      ({ kind, name, holders, waiting }) => `${kind} ${name} ${holders.length} ${waiting.length}`
    )
  t.same(await shown(''), ['lock nightly 1 0'])
  t.same(await shown('team-b/'), [])
  t.match(await loadQueues(reader, ['']), [{ holders: [{ client: 'stretto-js', host: hostname(), pid: process.pid }] }])
  while ((await team.count({ prefix: '\0lock' })) < 2);
  t.same(await shown('team-a/'), ['lock import 1 1', 'semaphore api 1 0'])
  for (const each of held) await each.release()
  await (await second).release()
  t.same(await shown('team-a/'), [])

  const keys = (length: number, keyOf: (at: number) => string) =>
    Promise.all(Array.from({ length }, (_, at) => team.put(keyOf(10_000 + at), '')))
  await keys(queuesMax + 1, at => `\0election\0e${at}\0a`)
  await keys(queuesMax + 1, at => `\0lock\0crowded\0${at}`)
  await keys(1, at => `\0lock\0last\0${at}`)
  t.strictSame(
    (await shown('team-a/')).slice(queuesMax),
    [`lock crowded 1 ${queuesMax}`, 'lock last 1 0'],
    'neither another kind nor a long queue hides a lock'
  )
  const ttl = t.capture(reader.leases, 'ttl', async () => null)
  await loadQueues(reader, ['team-a/', 'team-a/'])
  t.equal(ttl.calls.length, 100, 'all namespaces share one limit for the requests of remaining times')
})
