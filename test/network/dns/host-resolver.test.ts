// The rules for look-ups, against a model of the system's resolver, which runs two at a time and cancels none.
import fc from 'fast-check'
import { t } from 'tap'
import { HostResolver, type LookUp } from '../../../lib/network/dns/host-resolver.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

/** How long a look-up takes, and its address or error code. */
type Answer = readonly [ms: number, result: string]
const dead: Answer = [20_000, 'EAI_AGAIN']

class Machine {
  readonly time = new VirtualTime()
  readonly env = this.time.env('machine')
  readonly answers = new Map<string, Answer>()
  readonly asked: string[] = []
  readonly pending: string[] = []
  readonly #freeAt = [0, 0]

  readonly lookUp: LookUp = (name, done) => {
    const [ms, result] = this.answers.get(name) ?? [1, '10.0.0.1']
    const endsAt = Math.max(this.time.now, this.#freeAt.shift()!) + ms
    this.#freeAt.splice(endsAt < this.#freeAt[0]! ? 0 : 1, 0, endsAt)
    this.asked.push(name)
    this.pending.push(name)
    this.env.after(endsAt - this.time.now, () => {
      this.pending.splice(this.pending.indexOf(name), 1)
      if (result.startsWith('E')) done(Object.assign(new Error('getaddrinfo'), { code: result }), [])
      else done(null, [{ address: result, family: 4 }])
    })
  }

  readonly resolver = new HostResolver(this.env, this.lookUp)

  secondThread(): HostResolver {
    const other = new HostResolver(this.env, this.lookUp)
    other.running.slots = this.resolver.running.slots
    return other
  }

  /** A dial that gives up after 3 s. */
  dial(name: string, resolver = this.resolver): string {
    const { now } = this.time
    let result = ''
    const cancel = resolver.resolve(name, ([first]) => (result = first?.address ?? 'no address'))
    this.time.until(() => result !== '', 3_000)
    cancel()
    return `${result || 'timeout'} after ${this.time.now - now} ms`
  }

  keepDialling(name: string, resolver = this.resolver): void {
    resolver.resolve(name, () => {})()
    this.env.after(500 + this.env.random(500), () => this.keepDialling(name, resolver))
  }
}

t.test('a late answer serves later dials, and a changed address is still noticed', async t => {
  const machine = new Machine()
  machine.answers.set('db', [5_000, '10.0.0.1'])
  t.equal(machine.dial('db'), 'timeout after 3000 ms')
  t.equal(machine.resolver.problemOf('db'), 'the DNS look-up of db has no answer yet')
  t.equal(machine.dial('db'), '10.0.0.1 after 2000 ms')
  machine.time.run(1_000)
  t.equal(machine.dial('db'), '10.0.0.1 after 0 ms')
  t.equal(machine.resolver.problemOf('db'), null)
  t.strictSame(machine.asked, ['db'])
  machine.answers.set('db', [5_000, '10.0.0.2'])
  machine.time.run(10_000)
  t.equal(machine.dial('db'), '10.0.0.1 after 100 ms')
  t.match(machine.resolver.problemOf('db'), /no answer yet, so its last known address was dialled$/)
  machine.time.run(5_000)
  t.equal(machine.dial('db'), '10.0.0.2 after 0 ms')
})

t.test('a healthy name is looked up for each dial, and only "no such name" erases its address', async t => {
  const machine = new Machine()
  t.equal(machine.dial('db'), '10.0.0.1 after 1 ms')
  machine.answers.set('db', [1, '10.0.0.2'])
  t.equal(machine.dial('db'), '10.0.0.2 after 1 ms')
  machine.time.run(60_000)
  t.equal(machine.resolver.problemOf('db'), null, 'DNS is not blamed for a dial that takes long')
  machine.answers.set('db', [1, 'EAI_AGAIN'])
  t.equal(machine.dial('db'), '10.0.0.2 after 1 ms')
  machine.answers.set('db', [1, 'ENOTFOUND'])
  machine.time.run(100)
  t.equal(machine.dial('db'), 'no address after 1 ms')
  t.equal(machine.resolver.problemOf('db'), 'the DNS look-up of db failed with ENOTFOUND')
})

t.test('a missing name backs off, and is found within a second after it appears', async t => {
  const machine = new Machine()
  machine.answers.set('db', [1, 'ENOTFOUND'])
  for (; machine.time.now < 60_000; machine.time.run(10)) machine.dial('db')
  t.ok(machine.asked.length < 80, `${machine.asked.length} look-ups in a minute`)
  machine.answers.delete('db')
  machine.time.run(800)
  t.equal(machine.dial('db'), '10.0.0.1 after 1 ms')
})

t.test(
  'two threads do not repeat the look-up of a name concurrently, and one that has died blocks nothing',
  async t => {
    const machine = new Machine()
    const threads = [machine.resolver, machine.secondThread()]
    for (const thread of threads) machine.dial('db', thread)
    machine.answers.set('db', dead)
    for (const thread of threads) t.match(machine.dial('db', thread), '10.0.0.1')
    t.strictSame(machine.pending, ['db'])
    machine.resolver.running.add('other')
    t.equal(machine.dial('other'), '10.0.0.1 after 1 ms', 'a first look-up does not wait')
    machine.resolver.running.add('of a dead thread')
    machine.answers.set('db', [1, '10.0.0.2'])
    machine.time.run(60_000)
    t.equal(machine.dial('db'), '10.0.0.2 after 1 ms')
  }
)

t.test('the names that were dialled longest ago are removed', async t => {
  const machine = new Machine()
  for (const name of ['old', 'used']) machine.answers.set(name, [1, 'ENOTFOUND'])
  for (const name of ['used', 'old', 'used', ...Array.from({ length: 1023 }, (_, at) => `n${at}`)]) machine.dial(name)
  t.equal(machine.resolver.problemOf('old'), null)
  t.match(machine.resolver.problemOf('used'), 'ENOTFOUND')
})

t.test('slow and failing names starve neither healthy names, the application nor each other', async t => {
  const answer = fc.constantFrom<Answer>(dead, [5_000, '10.0.0.1'], [10_000, 'ENOTFOUND'])
  const property = fc.property(
    fc.array(answer, { minLength: 1, maxLength: 7 }),
    fc.boolean(),
    (answers, isEmbedded) => {
      const machine = new Machine()
      const threads = isEmbedded ? [machine.resolver, machine.secondThread()] : [machine.resolver]
      const names = answers.map((_, at) => `n${at}`)
      for (const [at, name] of names.entries()) {
        machine.answers.set(name, answers[at]!)
        for (const thread of threads) machine.keepDialling(name, thread)
      }
      // Only its first look-up shows that a name is slow.
      const roundMs = names.length * threads.length * 21_000 + 10_000
      machine.time.run(roundMs)
      machine.asked.length = 0
      if (machine.time.until(() => machine.pending.length > 1, roundMs)) throw new Error('the application has no room')
      if (!names.every(name => machine.asked.includes(name))) throw new Error('a name has had no turn')
      if (machine.dial('healthy') !== '10.0.0.1 after 1 ms') throw new Error('a healthy name has waited')
      for (const name of names) machine.answers.set(name, [1, '10.0.0.2'])
      machine.time.run(35_000)
      return threads.every(thread => names.every(name => machine.dial(name, thread).startsWith('10.0.0.2')))
    }
  )
  t.doesNotThrow(() => fc.assert(property, { numRuns: 20 }))
})
