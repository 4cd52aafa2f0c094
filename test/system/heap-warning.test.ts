// A real process with a small heap: what a machine in memory reports while it grows, and what it survives.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { t } from 'tap'

const program = `
import { setTimeout } from 'node:timers/promises'
import { jsonClient, jsonMachine, startNode } from 'stretto/node'

const kept = []
const blockOf = mebibytes => Array.from({ length: mebibytes }, () => Array(131_072).fill(0.5))
const machine = jsonMachine({
  apply: ([mebibytes, isKept]) => void (isKept ? kept.push(blockOf(mebibytes)) : blockOf(mebibytes)),
  query: levels => Array.from({ length: levels }).reduce(inner => [inner, inner], 0),
  save() {},
  load() {}
})
const warnings = []
const log = { info() {}, warn: (_, line) => warnings.push(line), error() {} }
const node = await startNode({ dataDir: process.argv[1], listen: '127.0.0.1:0', ballast: '0', machine, log })
const propose = (mebibytes, isKept) => jsonClient(node).propose([mebibytes, isKept])
async function measureAfter(type) {
  if (type === 'minor') gc({ type })
  else gc()
  await setTimeout(50)
  const metrics = await (await fetch('http://' + node.address + '/metrics')).text()
  const gauge = name => metrics.match(new RegExp('^stretto_heap_' + name + '_bytes (.+)', 'm'))[1] / 2 ** 20
  return { live: gauge('live'), limit: gauge('limit'), warnings: warnings.filter(line => /heap/.test(line)) }
}
// The garbage comes in parts, because all that one command holds at the same time does count.
for (let part = 0; part < 25; part++) await propose(8, false)
await measureAfter('full')
const steps = [await measureAfter('full'), await measureAfter('minor')]
for (const mebibytes of [55, 1, 1, 1, 1, 1]) {
  await propose(mebibytes, true)
  steps.push(await measureAfter('full'))
}
kept.length = 0
await measureAfter('full')
await propose(57, true)
const again = await measureAfter('full')
kept.length = 0
const { length } = await node.query(Uint8Array.of(0x92, 2, 0x91, 22))
await node.stop()
console.log(JSON.stringify({ steps, again, length }))`

interface Step {
  readonly live: number
  readonly limit: number
  readonly warnings: readonly string[]
}

t.test('a node warns at each tenth from half of its heap on, and encodes an answer outside of it', async t => {
  const flags = ['--max-old-space-size=128', '--expose-gc', '--no-memory-reducer', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', program, t.testdir({})])
  const { steps, again, length } = JSON.parse(stdout) as {
    steps: [Step, Step, Step, ...Step[]]
    again: Step
    length: number
  }
  const [garbage, scavenged, grown] = steps
  t.strictSame([garbage.limit, garbage.live < 64, garbage.warnings], [128, true, []], 'garbage does not count')
  t.equal(scavenged.live, garbage.live, 'only a full collection shows what is garbage')
  t.ok(grown.live > 64, `${grown.live} MiB`)
  t.match(grown.warnings[0], /^the heap holds \d+ MiB of 128 MiB, .*--max-old-space-size/)
  t.ok(steps.at(-1)!.warnings.length <= grown.warnings.length + 1, '5 MiB more pass one tenth at most')
  t.strictSame(again.warnings, steps.at(-1)!.warnings, 'a level that returns, as with each save, is announced once')
  t.ok(length > 2 ** 24, 'its items alone would need 300 MiB')
})

const backlogProgram = `
import { setTimeout } from 'node:timers/promises'
import { effect } from 'stretto/machine'
import { jsonClient, jsonMachine, startNode } from 'stretto/node'

const shop = {
  apply(count, { state }) {
    for (let at = 0; at < count; at++) state.webhook('.'.repeat(1_000_000))
  },
  query() {},
  save() {},
  load() {}
}
const receiver = { calls: 0 }
const effects = { webhook: { handler: () => receiver.up.then(() => void receiver.calls++), timeout: '5m' } }
const warnings = []
const log = { info() {}, warn: (_, line) => warnings.push(line), error() {} }
const machine = jsonMachine(shop, { state: { webhook: effect() } })
const node = await startNode({ dataDir: process.argv[1], listen: '127.0.0.1:0', ballast: '0', machine, effects, log })
async function measure() {
  gc()
  await setTimeout(50)
  const metrics = await (await fetch('http://' + node.address + '/metrics')).text()
  const live = metrics.match(/^stretto_heap_live_bytes (.+)/m)[1] / 2 ** 20
  return { live, warnings: warnings.splice(0).filter(line => /heap|memory/.test(line)) }
}
const steps = []
// A node repeats no line within a minute, so the second backlog passes other sizes than the first one.
for (const [extra, calls] of [[0, 140], [5, 285]]) {
  let bringUp
  receiver.up = new Promise(resolve => (bringUp = resolve))
  await jsonClient(node).propose(extra)
  for (let part = 0; part < 14; part++) await jsonClient(node).propose(10)
  steps.push(await measure())
  bringUp()
  while (receiver.calls < calls) await setTimeout(20)
  await jsonClient(node).propose(0)
  steps.push(await measure())
}
await node.stop()
console.log(JSON.stringify(steps))`

t.test('the data of waiting effects counts, and each backlog of it is announced', async t => {
  const flags = ['--max-old-space-size=256', '--expose-gc', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', backlogProgram, t.testdir({})])
  const [first, drained, second] = JSON.parse(stdout) as [Step, Step, Step]
  for (const { live, warnings } of [first, second]) {
    t.ok(live > 133, `${live} MiB`)
    t.match(warnings.at(-1), /^waiting effects take \d+ MiB of memory: repair their receiver/)
  }
  t.ok(drained.live < 100, `${drained.live} MiB`)
})
