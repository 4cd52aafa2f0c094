// A run with `upgradeFrom` executes the new rules in every seed, fails for a bug in them, and shows what differs.
import { t } from 'tap'
import { formatDifference } from '../../lib/sim/application/format-bytes.ts'
import { type JsonMachine, jsonClient, jsonMachine, type SimulateOptions, simulate } from '../../lib/sim/simulate.ts'
import { freshSeeds } from '../helpers/seeds.ts'

type Rule = (version: number) => unknown

const missing = undefined as unknown as { seat: number }
const stateless = { query() {}, save: (_: { version: number }) => void _.version, load() {} }

function rehearse(first: Rule, second: Rule, options: Partial<SimulateOptions> = {}, callsMax = Infinity) {
  const release = (rule: Rule, versions: object) => () =>
    jsonMachine({ ...stateless, ...versions, apply: (_, { version }) => rule(version) } as JsonMachine)
  return simulate({
    seed: freshSeeds(1)[0]!,
    nodes: 3,
    duration: '3s',
    shrink: false,
    upgradeFrom: release(first, {}),
    machine: release(second, { version: 2, automaticVersionMax: 1 }),
    async workload({ client, running, sleep }) {
      for (let calls = 0; running() && calls < callsMax; calls++)
        await Promise.allSettled([jsonClient<JsonMachine>(client).propose(1), sleep(100)])
    },
    ...options
  })
}

t.beforeEach(t => void t.capture(console, 'warn', () => {}))

t.test('a bug in a new rule is a violation in every seed, also if the run is too short for the rise', async t => {
  const found: unknown[] = []
  const onSeed: SimulateOptions['onSeed'] = ({ violation }) => void found.push(violation?.invariant)
  const { violations } = await rehearse(
    () => 1,
    version => (version < 2 ? 1 : missing.seat),
    { seeds: 4, duration: '1s', onSeed }
  )
  t.strictSame(
    found,
    Array.from({ length: 4 }, () => 'rule-failed')
  )
  t.match(violations[0]!.message, /`apply` has failed: TypeError.*seat.*\n\s+at /)
})

t.test('the new rules also run if a slow disk or a crash has delayed the commands after the rise', async t => {
  for (const seed of [46_721, 46_726]) {
    const { violations } = await rehearse(Number, version => (version < 2 ? 1 : missing.seat), { seed, duration: '1s' })
    t.equal(violations[0]?.invariant, 'rule-failed', `seed ${seed}`)
  }
})

t.test('the new rules also run if many queries come before the next command', async t => {
  const workload: SimulateOptions['workload'] = async ({ client, running, sleep, process }) => {
    const { propose, query } = jsonClient<JsonMachine>(client)
    while (running()) await Promise.allSettled(process === 1 ? [propose(1), sleep(5_000)] : [query(1), sleep(20)])
  }
  const options = { duration: '1s', faults: [], workload } as const
  const { violations } = await rehearse(Number, version => (version < 2 ? 1 : missing.seat), options)
  t.equal(violations[0]?.invariant, 'rule-failed')
})

t.test('a release that keeps the bug of an old rule, and mends it with its version, gets only a warning', async t => {
  const { violations, warnings } = await rehearse(
    () => missing.seat,
    version => (version < 2 ? missing.seat : 1)
  )
  t.strictSame(violations, [])
  t.match(warnings.join('|'), /^`apply` has failed with a TypeError[^|]*$/)
})

t.test('a release without a new version must keep the bugs too, unless that version was held back', async t => {
  const apply: JsonMachine['apply'] = (_, { version }) => (version < 2 ? 1 : missing.seat)
  const found: unknown[] = []
  for (const automaticVersionMax of [2, 1]) {
    const machine = () => jsonMachine({ ...stateless, version: 2, automaticVersionMax, apply } as JsonMachine)
    const { violations } = await rehearse(Number, Number, { upgradeFrom: machine, machine, faults: [] })
    found.push(violations.map(({ invariant }) => invariant))
  }
  t.strictSame(found, [[], ['rule-failed']])
})

t.test('a run warns unless a command has succeeded under the new rules', async t => {
  const one = (): number => 1
  const refusing: Rule = version => {
    if (version >= 2) throw new Error('not written yet')
    return 1
  }
  const reports = [await rehearse(one, one), await rehearse(one, one, { faults: [] }, 1), await rehearse(one, refusing)]
  const warning = 'no command of a run has succeeded under version 2'
  t.strictSame(
    reports.map(({ violations, warnings }) => [...violations, ...warnings.map(text => text.split(':')[0])]),
    [[], [warning], [warning]]
  )
})

t.test('a deploy does not go on for long if the new rules refuse all commands', async t => {
  const refusing: Rule = version => {
    if (version >= 2) throw new Error('sold out')
    return 1
  }
  let calls = 0
  await rehearse(Number, refusing, {
    duration: '1s',
    faults: [],
    onSeed: ({ operations }) => void (calls = operations)
  })
  t.ok(calls < 200, `${calls} calls`)
})

const invoice = (currency: unknown) => ({ a: { b: { lines: [...Array.from({ length: 150 }, String), { currency }] } } })

t.test('the results of two releases are shown where they differ', async t => {
  const { violations } = await rehearse(
    () => invoice('francs'),
    () => invoice('crowns'),
    { faults: [] }
  )
  const { message } = violations[0]!
  t.ok(message.includes('francs') && message.includes('crowns') && message.length < 500, message)
})

t.test('so are the results before and after `load`', async t => {
  const machine = () => {
    const unsaved = ['francs']
    return jsonMachine({ ...stateless, apply: () => invoice(unsaved.pop() ?? 'crowns') } as JsonMachine)
  }
  const { violations } = await rehearse(Number, Number, { machine, upgradeFrom: undefined, faults: [] })
  t.match(violations[0]?.message, /-> \.\.\..*francs.* instead of \.\.\..*crowns/)
})

t.test('bytes are shown from shortly before their first difference, and other outcomes as they are', async t => {
  const long = (end: string): Uint8Array => Buffer.from('x'.repeat(100) + end)
  t.strictSame(formatDifference(long('a'), long('b')), ["...'xxxxxxxxxxxxa'", "...'xxxxxxxxxxxxb'"])
  t.strictSame(formatDifference(Buffer.from('a'), 'refused'), ["'a'", 'refused'])
})
