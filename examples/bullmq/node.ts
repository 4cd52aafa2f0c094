// One node of a cluster that BullMQ uses in place of Redis. `node` has the options of `startNode`:
//
//   { "node": { "id": "n1", "dataDir": "data" }, "redis": { "port": 6379 } }
import { readFileSync } from 'node:fs'
import { type NodeOptions, startNode } from 'stretto/node'
import { QueueMachine } from './machine.ts'
import { Gateway, type GatewayOptions } from './protocol/gateway.ts'
import { Waiting } from './protocol/waiting.ts'

interface Settings {
  readonly node: Omit<NodeOptions, 'machine'>
  readonly redis: Omit<GatewayOptions, 'tls'>
}

const [file] = process.argv.slice(2)
if (file === undefined) throw new Error('name a file with the settings of the node, see examples/bullmq/README.md')
const settings = JSON.parse(readFileSync(file, 'utf8')) as Settings
const waiting = new Waiting()
const node = await startNode({ ...settings.node, machine: new QueueMachine(key => waiting.added(key)) })
const gateway = new Gateway(node, waiting, { ...settings.redis, tls: settings.node.tls })
console.log(`${settings.node.id} serves clients of Redis at ${await gateway.listen()}`)

async function stop(): Promise<void> {
  gateway.close()
  await node.stop()
  process.exit()
}
process.on('SIGINT', () => void stop())
process.on('SIGTERM', () => void stop())
