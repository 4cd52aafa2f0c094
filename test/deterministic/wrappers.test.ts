// Only the mark of a `jsonMachine` says that a machine is one. Behind a wrapper, it is a machine with bytes.
import { gunzipSync, gzipSync } from 'node:zlib'
import { t } from 'tap'
import { type JsonMachine, jsonClient, jsonMachine, type MemoryMachine, startNode } from '../../lib/embedded/embed.ts'
import { timer } from '../../lib/machine/machine.ts'
import { simulate } from '../../lib/sim/simulate.ts'

const counter = () => ({
  count: 0,
  apply(): number {
    return ++this.count
  },
  query() {}
})
const withTimer = () => jsonMachine(counter(), { state: { expiry: timer() }, timers: { expiry() {} } })

/** It passes on neither the context of a save nor its bytes. */
const compressing = (inner: MemoryMachine): MemoryMachine => ({
  apply: (command, context) => inner.apply(command, context),
  query: (question, context) => inner.query(question, context),
  save: () => gzipSync(inner.save()),
  load: bytes => inner.load(gunzipSync(bytes))
})

const start = (dataDir: string, machine: MemoryMachine) =>
  startNode({ listen: '127.0.0.1:0', dataDir, ballast: '0', machine })

t.test('a node and the simulator refuse a wrapper whose timers would never run', async t => {
  const message = /wraps a jsonMachine with timers or effects.*wrap your own object before you pass it to jsonMachine/
  await t.rejects(start(t.testdir({}), compressing(withTimer())), { message })
  await t.rejects(simulate({ seeds: 1, machine: () => compressing(withTimer()), async workload() {} }), { message })
})

t.test('a wrapper without tasks takes bytes, and its data open without it', async t => {
  const dataDir = t.testdir({})
  withTimer().save()
  const { apply, query, save, load } = jsonMachine(counter())
  const wrapped = await start(dataDir, { apply, query, save, load })
  await t.rejects(jsonClient<JsonMachine>(wrapped).propose(null), /jsonClient is only for a jsonMachine/)
  await wrapped.propose('null')
  await wrapped.stop()
  const node = await start(dataDir, jsonMachine(counter()))
  t.teardown(() => node.stop())
  t.equal(await jsonClient<JsonMachine>(node).propose(null), 2)
})
