// Starts the node of this instance.
import { connect } from 'stretto'
import { type EmbeddedStore, startStore } from 'stretto/node'
import type { QueueWorker } from 'stretto/queue'
import { building } from '$app/environment'
import { env } from '$env/dynamic/private'

// `vite dev` evaluates this module again after a change, and the options may then be different.
const running = globalThis as { store?: EmbeddedStore; worker?: QueueWorker }
// The worker needs the store to complete its jobs, which would otherwise run again.
await running.worker?.stop()
await running.store?.stop()

// `vite build` evaluates it too. It gets a client that is never called, and so never connects.
const id = env.ID ?? 'n1'
const options = { id, cluster: env.CLUSTER, dataDir: `stretto-data/${id}` }
export const store = building ? undefined : await startStore(options)
export const db = store?.db ?? connect(['127.0.0.1:7001'])
running.store = store
