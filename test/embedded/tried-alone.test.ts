// Stores that were each tried alone are started together with one list, on real ports.
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'

t.test('one of them serves, and the other names the remedy', async t => {
  const cluster = Object.fromEntries((await freePorts(2)).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const events: unknown[] = []
  const log = { ...silentLog, info: (facts: object) => void ('event' in facts && events.push(facts.event)) }
  const shared = { ballast: '0', thread: false, log, peerSecret: 's'.repeat(64), requireAuth: true }
  const all = Object.entries(cluster).map(([id, listen]) => ({ ...shared, id, listen, dataDir: directoryOf(t) }))
  for (const options of all) {
    const store = await startStore(options)
    await store.ready()
    await store.stop()
  }
  const starts = all.map(options => startStore({ ...options, cluster }))
  const outcomes = await Promise.allSettled(starts.map(async start => (await start).ready()))
  await Promise.allSettled(starts.map(async start => (await start).stop()))
  const refusals = outcomes.flatMap(outcome => (outcome.status === 'rejected' ? String(outcome.reason) : []))
  t.equal(refusals.length, 1)
  t.match(refusals[0], /start n\d with an empty `dataDir`; nothing was ever stored/)
  t.equal(events.filter(event => event === 'created').length, 2, 'only the first starts have created clusters')
})
