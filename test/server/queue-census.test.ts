// The counts that a node keeps of its queues, compared with a count of the keys, while keys change and time passes.
import { setImmediate as nextTurn } from 'node:timers/promises'
import fc from 'fast-check'
import { t } from 'tap'
import type { ObservableKeys } from '../../lib/node/server-machine.ts'
import { keyBytes, keyText } from '../../lib/protocol/kv/key-text.ts'
import { readScan } from '../../lib/protocol/kv/queries.ts'
import { pack } from '../../lib/protocol/msgpack.ts'
import { dueTimeOf, rankOf } from '../../lib/queue/format/queue-keys.ts'
import { QueueCensus } from '../../lib/server/http/queues/queue-census.ts'
import type { KeyObserver } from '../../lib/state/kv/table/state-table.ts'

/** Keys in memory, whose scans answer in a later turn. */
class Keys implements ObservableKeys {
  readonly present = new Set<string>()
  scanned = 0
  scans = 0
  failure: Error | null = null
  #observer: KeyObserver | null = null

  toggle(key: string): void {
    const existed = this.present.delete(key)
    if (!existed) this.present.add(key)
    this.#observer?.(key, existed ? -1 : 1)
  }

  observe(observer: KeyObserver | null): void {
    this.#observer = observer
  }

  scan(request: Uint8Array): ReturnType<ObservableKeys['scan']> {
    const { from, to } = readScan(request)
    const keys = [...this.present].filter(key => key >= keyText(from) && (to === null || key < keyText(to)))
    this.scanned += keys.length
    this.scans++
    const bytes = pack([1, ...keys.map(key => [keyBytes(key), null, 1, 1, 1, 0])])
    return { page: (_, done) => queueMicrotask(() => done(this.failure, { bytes, last: true })), close: () => {} }
  }
}

const prefixOf = (namespace: string): string => `${namespace}\0jobqueue\0q\0`
const keyOf = {
  ready: (time: number) => `due/${rankOf(0, { time, order: 0 })}a`,
  line: (time: number) => `line/g\0${rankOf(3, { time, order: 0 })}a`,
  timed: (time: number) => `due/${dueTimeOf({ time, order: 0 })}a`,
  scheduled: (time: number) => `due+${dueTimeOf({ time, order: 0 })}a`,
  ticket: (time: number) => `due.${rankOf(0, { time, order: 0 })}g`,
  active: (time: number) => (time % 2_000 === 0 ? `active/w/${time}` : `running/g\0w/${time}`),
  dead: (time: number) => `dead/${time}`
}
type Kind = keyof typeof keyOf

void t.test('the census agrees with the keys, also if they change during a scan', async () => {
  const job = fc.record({
    namespace: fc.constantFrom('', 'shop/'),
    kind: fc.constantFrom(...(Object.keys(keyOf) as Kind[])),
    time: fc.nat(4).map(seconds => 1_000 * seconds)
  })
  const round = fc.record({ before: fc.array(job), during: fc.array(job), passesMs: fc.constantFrom(0, 500, 1_000) })
  const agrees = fc.asyncProperty(fc.array(round, { maxLength: 6 }), async rounds => {
    const keys = new Keys()
    const jobs = new Map<string, { namespace: string; kind: Kind; time: number }>()
    let now = 0
    const census = new QueueCensus(keys, () => now)
    const toggle = (each: { namespace: string; kind: Kind; time: number }): void => {
      const key = prefixOf(each.namespace) + keyOf[each.kind](each.time)
      keys.toggle(key)
      if (!jobs.delete(key)) jobs.set(key, each)
    }
    for (const { before, during, passesMs } of rounds) {
      for (const each of before) toggle(each)
      now += passesMs
      // Without a queue there is nothing to scan, so the answer is that of the moment of the call.
      const early = jobs.size === 0 ? null : census.read()
      for (const each of during) toggle(each)
      const reading = early ?? census.read()
      const expected = ['', 'shop/'].flatMap(namespace => {
        const own = [...jobs.values()].filter(each => each.namespace === namespace)
        const of = (...kinds: Kind[]) => own.filter(({ kind }) => kinds.includes(kind)).map(({ time }) => time)
        const waiting = [...of('ready', 'line'), ...of('timed', 'scheduled').filter(time => time <= now)]
        const delayed = of('timed', 'scheduled').filter(time => time > now).length
        const counts = [waiting.length, delayed, of('active').length, of('dead').length]
        return own.length === 0 ? [] : [[prefixOf(namespace), ...counts, now - Math.min(now, ...waiting)].join()]
      })
      const found = (await reading)
        .map(({ prefix, waiting, delayed, active, dead, oldestWaitingMs }) =>
          [prefix, waiting, delayed, active, dead, oldestWaitingMs].join()
        )
        .toSorted()
      if (found.join(' ') !== expected.join(' ')) throw new Error(`${found.join(' ')} instead of ${expected.join(' ')}`)
    }
  })
  await fc.assert(agrees, { numRuns: 300 })
})

void t.test('a later request reads only the jobs that have become due, and begins again after a failure', async t => {
  const keys = new Keys()
  let now = 5_000_000
  const census = new QueueCensus(keys, () => now)
  for (let second = 0; second < 10_000; second++) keys.toggle(prefixOf('') + keyOf.timed(1_000 * second))
  t.match(await census.read(), [{ waiting: 5_001, delayed: 4_999, oldestWaitingMs: now }])
  for (let second = 0; second < 1_000; second++) keys.toggle(prefixOf('') + keyOf.timed(1_000 * second))
  keys.scanned = 0
  now += 3_000
  const [queue] = await census.read()
  t.match({ ...queue, scanned: keys.scanned }, { waiting: 4_004, scanned: 3 })
  const excessMs = queue!.oldestWaitingMs - (now - 1_000_000)
  t.ok(excessMs >= 0 && excessMs < now / 500, `the age is ${excessMs} ms too high`)
  keys.failure = new Error('corrupt')
  now += 1_000
  await t.rejects(census.read(), /corrupt/)
  keys.failure = null
  t.match(await census.read(), [{ waiting: 4_005, delayed: 4_995 }])
})

void t.test('the census knows the namespaces with locks, without reading a key again', async t => {
  const keys = new Keys()
  let now = 0
  const census = new QueueCensus(keys, () => now)
  const [holder, waiter] = ['shop/\0lock\0import\0a', 'shop/\0lock\0import\0b']
  const others = ['session/1', 'odd\0lock', `${prefixOf('mail/')}\0lock\0worker/1\0a`]
  for (const key of [holder, waiter, '\0election\0main\0a', ...others]) keys.toggle(key)
  const reading = census.read()
  keys.toggle(holder)
  await reading
  t.strictSame(census.lockNamespaces.toSorted(), ['', 'shop/'])
  for (const key of [waiter, 'api/\0semaphore\0calls\0h/a']) keys.toggle(key)
  await census.read()
  t.strictSame([census.lockNamespaces.toSorted(), keys.scans], [['', 'api/'], 1])

  keys.toggle(prefixOf('') + keyOf.timed(1_000))
  now = 1_000
  keys.failure = new Error('corrupt')
  await t.rejects(census.read(), /corrupt/)
  keys.failure = null
  keys.toggle('\0election\0main\0a')
  await census.read()
  t.strictSame(census.lockNamespaces, ['api/'], 'the count begins again after a failure')
})

void t.test('a request for many queues reads only those with a job that is due, and lets other work run', async t => {
  const keys = new Keys()
  let now = 0
  const census = new QueueCensus(keys, () => now)
  for (let at = 1; at <= 3_000; at++) keys.toggle(prefixOf(`${at}/`) + keyOf.timed(1_000 * at))
  await census.read()
  keys.scans = 0
  now = 1_000
  let hasOtherWorkRun = false
  setImmediate(() => {
    hasOtherWorkRun = true
  })
  const queues = await census.read()
  t.same([queues.length, queues.filter(({ waiting }) => waiting > 0).length], [3_000, 1])
  t.equal(keys.scans, 2, 'the two sections of one queue')
  t.ok(hasOtherWorkRun)
})

void t.test('a request sees the writes from before it, at whatever step an earlier request is', async t => {
  const keys = new Keys()
  const census = new QueueCensus(keys, () => 0)
  for (let at = 0; at < 2_500; at++) keys.toggle(prefixOf(`${at}/`) + keyOf.ready(0))
  await census.read()
  const readings: Promise<boolean>[] = []
  for (let dead = 1; dead <= 10; dead++) {
    keys.toggle(prefixOf('0/') + keyOf.dead(dead))
    readings.push(census.read().then(([first]) => first!.dead >= dead))
    await nextTurn()
  }
  t.notOk((await Promise.all(readings)).includes(false))
})
