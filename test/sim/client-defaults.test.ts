// Simulated clients have the defaults of real ones. Otherwise a bug could hide behind an option that only tests set.
import { t } from 'tap'
import { type Client, connect } from '../../lib/client/client.ts'
import type { KvSessionClient } from '../../lib/client/kv-session-client.ts'
import { connectCaller } from '../../lib/sim/workload/caller-group.ts'
import { SimulatedCaller } from '../../lib/sim/workload/workload.ts'
import { ClientHarness } from '../helpers/client/client-harness.ts'
import { DistantClient } from '../helpers/client/distant-client.ts'
import { SimClients } from '../helpers/sim/sim-clients.ts'

/** Takes all numbers and flags, so that a later option is compared too. */
function scalarsOf(part: object): object {
  return Object.fromEntries(Object.entries(part).filter(([, value]) => ['number', 'boolean'].includes(typeof value)))
}

function settingsOf({ internals: { session, namespace } }: Client): object {
  return {
    ...scalarsOf(session),
    ...scalarsOf(session.context),
    ...scalarsOf(namespace),
    codec: namespace.codec,
    describedBy: (session as KvSessionClient).description.match(/"\w+":/g)
  }
}

// It makes no call, so it never connects.
const real = connect(['127.0.0.1:7001'])
t.teardown(() => real.close())
const defaults = settingsOf(real)

t.test('the clients of the test helpers have the settings of connect', async t => {
  t.strictSame(settingsOf(new SimClients(1, 1).client().db), defaults)
  t.strictSame(settingsOf(new ClientHarness().client()), defaults)
  for (const access of ['direct', 'embedded'] as const)
    t.strictSame(settingsOf(new DistantClient({ roundTripsMs: [1, 1], access }).db), defaults)
})

t.test('the clients of seeded runs differ only in their timeout, and in every fifth seed not at all', async t => {
  const brief = { ...defaults, timeoutMs: 2_000 }
  const clusters = [1, 2, 3, 4, 5].map(seed => new SimClients(seed, 1).cluster)
  for (const process of [1, 2]) {
    const settings = clusters.map(cluster => settingsOf(connectCaller(new SimulatedCaller(cluster, process))))
    t.strictSame(settings, [brief, brief, brief, defaults, brief])
  }
})
