// A web application whose three instances are the cluster: nothing else runs.
import { mkdtemp, rm } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startStore } from 'stretto/node'

const port = Number(process.env['PORT'] ?? 7101)
const cluster = { n1: `127.0.0.1:${port}`, n2: `127.0.0.1:${port + 1}`, n3: `127.0.0.1:${port + 2}` }
const directory = await mkdtemp(join(tmpdir(), 'web-application-'))

interface Instance {
  readonly url: string
  stop(): Promise<void>
}

/** In production, each instance is a separate process. */
async function startInstance(id: string): Promise<Instance> {
  const store = await startStore({ id, cluster, dataDir: join(directory, id) })
  const server = createServer((_request, response) => {
    store.db.increment('visits').then(
      ({ value }) => response.end(`${id}: visit ${value}`),
      (error: Error) => response.writeHead(503).end(error.message)
    )
  })
  await new Promise<void>(resolve => server.listen(0, '127.0.0.1', resolve))
  await store.ready()
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    stop: () => store.stop({ after: server })
  }
}

async function visit({ url }: Instance): Promise<void> {
  const response = await fetch(url)
  console.log(await response.text())
}

const [first, ...others] = await Promise.all(Object.keys(cluster).map(startInstance))
for (const instance of [first!, ...others]) await visit(instance)
await first!.stop()
console.log('n1 is stopped')
for (const instance of others) await visit(instance)
await Promise.all(others.map(instance => instance.stop()))
await rm(directory, { recursive: true })
