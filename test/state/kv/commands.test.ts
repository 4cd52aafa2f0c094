// Random calls of the key-value API on a simulated cluster with crashes, compared with a model of the store.
import { deepStrictEqual } from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import { commandsOfOne, commandsOfThree } from '../../helpers/machine/arbitrary-kv-commands.ts'
import { ExpectedState, KvModelCluster } from '../../helpers/machine/kv-model-cluster.ts'
import { failureOf } from '../../helpers/time/any-order.ts'
import { reportCases } from '../../tools/runner/property-cases.ts'

// The drawn commands include mistakes of which the client warns, such as a reverse range with swapped bounds.
t.capture(process, 'emitWarning', () => {})

const runs = Number(process.env['FC_RUNS'] ?? 20)
const totals = { flushes: 0, revisions: 0, events: 0 }

type Commands = typeof commandsOfOne extends fc.Arbitrary<infer C> ? C : never

async function play(nodes: number, seed: number, commands: Commands): Promise<void> {
  const believed = new ExpectedState()
  const bench = new KvModelCluster(seed, nodes)
  await bench.awaitBootstrap()
  await fc.asyncModelRun(() => ({ model: believed, real: bench }), commands)
  await bench.rest(4000)
  if (believed.down !== null) bench.node(believed.down).start()
  const count = await bench.end(bench.client.count())
  deepStrictEqual(count, { result: believed.store.range('', null).length })
  deepStrictEqual(await bench.end(bench.client.close()), { result: undefined })
  totals.flushes += bench.flushes
  totals.events += bench.cluster.world.events
  totals.revisions += believed.store.revision
}

const seed = fc.noShrink(fc.nat())
const failures = [
  await failureOf(
    runs,
    fc.asyncProperty(seed, commandsOfOne, (at, commands) => play(1, at, commands))
  ),
  await failureOf(
    runs,
    fc.asyncProperty(seed, commandsOfThree, (at, commands) => play(3, at, commands))
  )
]
for (const [at, name] of ['one node, restarted', 'three nodes, of which one may be down'].entries()) {
  t.test(`the store follows its model with ${name}`, async t => {
    const failure = failures[at]
    if (failure) throw failure
    t.equal(failure, null)
    reportCases(t, runs)
  })
}
t.test('states were written and flushed', async t => {
  t.ok(totals.flushes > runs, `${totals.flushes} flushes`)
  t.ok(totals.revisions > runs, `${totals.revisions} revisions`)
})
