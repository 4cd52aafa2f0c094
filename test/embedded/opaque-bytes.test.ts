// A node passes the commands, queries, results and events of an application's state machine on without interpreting
// them, whichever observers of requests are active.
import { tracingChannel } from 'node:diagnostics_channel'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { toHex } from '../../lib/base/bytes.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { MachineClient } from '../../lib/client/machine-client.ts'
import type { CallTrace } from '../../lib/client/nodejs/call-tracing.ts'
import { thisProcess } from '../../lib/client/nodejs/node-net.ts'
import { type CommandContext, startNode } from '../../lib/embedded/embed.ts'
import { commandOp } from '../../lib/protocol/kv/commands.ts'
import { queryOp } from '../../lib/protocol/kv/queries.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { anyCodePoint } from '../helpers/arbitrary-code-point.ts'
import { clientNet } from '../helpers/client/single-node-client.ts'

const token = 'a-token-for-all-clients'
const key = Buffer.from('private/key')

/** Random bytes rarely form a request or an answer of the key-value store, so some are built like one. */
const arbitraryBytes = fc.oneof(
  fc.uint8Array({ minLength: 1, maxLength: 40 }),
  fc.string({ unit: anyCodePoint, minLength: 1 }).map(text => Buffer.from(JSON.stringify(text))),
  fc.constantFrom([], ['refused'], [[commandOp.put, key, key]], [[queryOp.get, key]]).map(value => pack(value))
)

/** Answers each command and query with its own bytes, and publishes each command. */
const echoMachine = () => ({
  apply(command: Uint8Array, { publish }: CommandContext) {
    publish(command)
    return command
  },
  query: (question: Uint8Array) => question,
  save: () => new Uint8Array(0),
  load: () => {}
})

for (const audit of [undefined, 'writes'] as const) {
  t.test(`all bytes arrive unchanged through the leader and a follower, with audit: ${audit}`, async t => {
    const directory = t.testdir({})
    const addresses = (await freePorts(2)).map(port => `127.0.0.1:${port}`)
    const cluster = addresses.map((address, at) => `n${at}=${address}`).join(',')
    const lines: Record<string, unknown>[] = []
    const errors: unknown[] = []
    const note = (fields: object) => void lines.push({ ...fields })
    const log = { debug: note, info: note, warn: note, error: (...parts: unknown[]) => void errors.push(parts) }
    const nodes = await Promise.all(
      addresses.map((listen, at) => {
        const own = { id: `n${at}`, listen, dataDir: join(directory, `n${at}`), machine: echoMachine() }
        return startNode({ ...own, cluster, ballast: '0', token, audit, slow: '1ms', openMetrics: true, log })
      })
    )
    const clients = addresses.map(address => {
      const parts = { env: realEnv(), net: clientNet(), learnsMembers: false, origin: thisProcess() }
      return new MachineClient(parts, [address], { token, timeout: '30s' })
    })
    const traces = new Set<string>()
    const trace = (call: unknown) => void traces.add(`${(call as CallTrace).command} ${(call as CallTrace).key}`)
    const { start } = tracingChannel('stretto:command')
    start.subscribe(trace)
    t.teardown(async () => {
      start.unsubscribe(trace)
      await Promise.all(clients.map(client => client.close()))
      await Promise.all(nodes.map(node => node.stop()))
    })
    const events = clients[0]!.events({ after: 0 })
    let proposed = 0

    const property = fc.asyncProperty(fc.array(arbitraryBytes), fc.nat(1), fc.boolean(), async (all, at, explain) => {
      const client = clients[at]!
      const results = await Promise.all(all.map(bytes => client.propose(bytes, { explain })))
      const answers = await Promise.all(all.map(bytes => client.query(bytes)))
      const published = await Promise.all(all.map(() => events.next()))
      proposed += all.length
      const received = [results.map(({ answer }) => answer!), answers, published.map(({ value }) => value!.event)]
      return received.every(each => each.map(toHex).join() === all.map(toHex).join())
    })
    await fc.assert(property, { endOnFailure: true })

    t.same(errors, [])
    t.same(traces, new Set(['propose undefined', 'query undefined']))
    const audited = lines.filter(({ event }) => event === 'audit').map(({ action, target }) => [action, target])
    t.same(
      audited,
      Array.from({ length: audit === 'writes' ? proposed : 0 }, () => ['command', ''])
    )
    t.notMatch(JSON.stringify(lines), 'private/', 'no line of the log shows a part of a request')
    for (const address of addresses) {
      const metrics = await (await fetch(`http://${address}/metrics`)).text()
      t.same([...new Set(metrics.match(/(?<=operation=")\w+/g))].toSorted(), ['command', 'query'])
    }
  })
}
