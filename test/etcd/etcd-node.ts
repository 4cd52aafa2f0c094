// A node with etcd's API and a gRPC client of it, until a test ends.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Test } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { type EmbeddedStore, startStore } from '../../lib/embedded/embed.ts'
import { GrpcClient } from '../../lib/etcd/import/grpc-client.ts'
import { silentLog } from '../../lib/node/run/log.ts'

export interface EtcdNode {
  readonly store: EmbeddedStore
  readonly client: GrpcClient
}

export async function startEtcdNode(t: Pick<Test, 'teardown'>): Promise<EtcdNode> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-etcd-'))
  const options = { id: 'n1', listen: '127.0.0.1:0', ballast: '0', etcdApi: true, log: silentLog } as const
  const store = await startStore({ ...options, dataDir: join(directory, 'n1') })
  const client = new GrpcClient(`http://${store.address}`)
  t.teardown(async () => {
    client.close()
    await store.stop()
    rmSync(directory, { recursive: true, force: true })
  })
  await store.db.ready({ timeout: '30s' })
  return { store, client }
}

/** A member of two whose other one has stopped: it has its data, but no leader. */
export async function startWithoutLeader(t: Pick<Test, 'teardown'>): Promise<EmbeddedStore> {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-etcd-'))
  const [own, other] = await freePorts(2)
  const cluster = { n1: `127.0.0.1:${own}`, n2: `127.0.0.1:${other}` }
  const start = (id: 'n1' | 'n2') =>
    startStore({ ballast: '0', etcdApi: true, id, cluster, thread: false, dataDir: join(directory, id) })
  const [store, stopped] = await Promise.all([start('n1'), start('n2')])
  t.teardown(async () => {
    await store.stop()
    rmSync(directory, { recursive: true, force: true })
  })
  await Promise.all([store, stopped].map(({ db }) => db.ready({ timeout: '30s' })))
  await stopped.stop()
  while (store.status().leader !== null) await new Promise(resolve => setTimeout(resolve, 50))
  return store
}

export const bytes = (text: string): Uint8Array => Buffer.from(text)
export const textOf = (value: Uint8Array | undefined): string => Buffer.from(value ?? []).toString()
