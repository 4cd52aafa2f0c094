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
const steps = []
for (const command of [[70, false], [55, true], [0, true]]) {
  await jsonClient(node).propose(command)
  gc()
  await setTimeout(50)
  const metrics = await (await fetch('http://' + node.address + '/metrics')).text()
  const gauge = name => metrics.match(new RegExp('^stretto_heap_' + name + '_bytes (.+)', 'm'))[1] / 2 ** 20
  steps.push({ live: gauge('live'), limit: gauge('limit'), warnings: warnings.filter(line => /heap/.test(line)) })
}
kept.length = 0
const { length } = await node.query(Uint8Array.of(0x92, 2, 0x91, 22))
await node.stop()
console.log(JSON.stringify({ steps, length }))`

interface Step {
  readonly live: number
  readonly limit: number
  readonly warnings: readonly string[]
}

t.test('a node warns once when half of its heap is in use, and encodes an answer outside of it', async t => {
  const flags = ['--max-old-space-size=128', '--expose-gc', '--input-type=module']
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, '--eval', program, t.testdir({})])
  const { steps, length } = JSON.parse(stdout) as { steps: [Step, Step, Step]; length: number }
  const [garbage, grown, unchanged] = steps
  t.strictSame([garbage.limit, garbage.live < 64, garbage.warnings], [128, true, []], 'garbage does not count')
  t.ok(grown.live > 64, `${grown.live} MiB`)
  t.match(grown.warnings[0], /^the heap holds \d+ MiB of 128 MiB, .*--max-old-space-size/)
  t.strictSame(unchanged.warnings, grown.warnings)
  t.ok(length > 2 ** 24, 'its items alone would need 300 MiB')
})
