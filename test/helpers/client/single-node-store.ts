// A store of one node in this process, for tests that need a real cluster but none of its faults.
import type { Test } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import { startStore } from '../../../lib/embedded/embed.ts'

/** Clients of the same store, as in different processes. */
export async function startClients(
  t: Test,
  count: number,
  library = { connect, startStore }
): Promise<readonly Client[]> {
  const [port] = await freePorts(1)
  const store = await library.startStore({
    id: 'n1',
    listen: `127.0.0.1:${port}`,
    dataDir: t.testdir({}),
    ballast: '0'
  })
  const clients = Array.from({ length: count }, () => library.connect([store.address]))
  t.teardown(async () => {
    await Promise.all(clients.map(client => client.close()))
    await store.stop()
  })
  return clients
}
