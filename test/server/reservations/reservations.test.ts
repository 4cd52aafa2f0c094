// The reservations of a leader: their order, their limits, and which writes they concern.
import fc from 'fast-check'
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { cmp, op } from '../../../lib/client/client.ts'
import { Footprint } from '../../../lib/protocol/kv/footprint.ts'
import { holdMsMax, holdMsOf, packRelease, packReserve } from '../../../lib/protocol/kv/reservation.ts'
import type { MsgpackValue } from '../../../lib/protocol/msgpack.ts'
import { Reservations } from '../../../lib/server/reservations/reservations.ts'
import { KeyRanges, textRangeOfPrefix } from '../../../lib/state/kv/auth/key-ranges.ts'
import { Crowd, raise, upTo } from '../../client/contention/crowd.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

/** A leader whose users may write the keys below `w`. */
class Leader {
  readonly time = new VirtualTime()
  readonly answers = new Map<string, boolean | null>()
  readonly conflicts: unknown[] = []
  leads = true
  readonly reservations = new Reservations({
    env: this.time.env('leader'),
    grants: () => this.leads,
    rightsOf: () => ({ read: new KeyRanges([]), write: new KeyRanges([textRangeOfPrefix('w')]) }),
    countConflicts: (...pair) => this.conflicts.push(pair)
  })
  readonly #owners = new Map<string, object>()

  /** A pair is a range. */
  reserve(
    name: string,
    keys: readonly (string | [string, string])[],
    ageMs = 0,
    holdMs = 100,
    leftMs = 60_000 - ageMs
  ): void {
    const footprint = new Footprint()
    for (const set of [footprint.reads, footprint.writes])
      for (const key of keys) {
        if (typeof key === 'string') set.keys.add(key)
        else set.addRange(...key)
      }
    this.send(name, packReserve({ ageMs, holdMs, footprint, leftMs }))
  }

  send(name: string, request: readonly MsgpackValue[]): boolean {
    const frame = { number: 1, timeoutMs: 0, isRetry: false, request }
    return this.reservations.handle(this.owner(name), null, frame, answer => this.answers.set(name, answer))
  }

  owner(name: string): object {
    return this.#owners.get(name) ?? this.#owners.set(name, {}).get(name)!
  }

  get granted(): string {
    return [...this.answers].flatMap(([name, answer]) => (answer === null ? [] : name)).join(' ')
  }
}

t.test('the oldest is granted first, and a reservation ends by release, by its connection or in time', async t => {
  const leader = new Leader()
  leader.reserve('first', ['w1'])
  leader.reserve('young', ['w1'], 10, 60_000)
  leader.reserve('old', [['w0', 'w3']], 20)
  leader.reserve('unrelated', ['w3'])
  leader.reserve('last', ['w1'])
  t.equal(leader.granted, 'first unrelated')
  leader.send('first', packRelease(new Map()))
  t.equal(leader.granted, 'first unrelated old')
  leader.reservations.closed(leader.owner('old'))
  t.equal(leader.granted, 'first unrelated old young')
  leader.time.run(holdMsMax - 1)
  t.notOk(leader.answers.has('last'))
  leader.time.run(1)
  t.strictSame([leader.answers.get('first'), leader.answers.get('last')], [false, true])
})

t.test('one that waits for a holder is passed, unless that holder has passed another one', async t => {
  const leader = new Leader()
  leader.reserve('first', ['w1', 'w2'], 50)
  leader.reserve('outer', ['w1'], 40)
  leader.reserve('both', ['w1', 'w2'], 30)
  leader.reserve('nested', ['w2'], 20)
  leader.send('first', packRelease(new Map()))
  t.equal(leader.granted, 'first outer nested')
  leader.send('outer', packRelease(new Map()))
  leader.reserve('late', ['w1'], 10)
  t.equal(leader.granted, 'first outer nested')
  leader.send('nested', packRelease(new Map()))
  t.equal(leader.granted, 'first outer nested both')
})

t.test('a grant waits for the writes that have passed before it, and its time begins afterwards', async t => {
  const leader = new Leader()
  const write = () => leader.reservations.acceptWrite({}, null, new Uint8Array(80))
  write()
  leader.reserve('first', ['w'])
  leader.reserve('second', ['w'])
  write()
  leader.time.run(90)
  t.equal(leader.granted, '')
  leader.reservations.writeEnded()
  t.equal(leader.granted, 'first')
  leader.reservations.writeEnded()
  leader.time.run(99)
  t.equal(leader.granted, 'first')
})

t.test('a user reserves, and reports conflicts of, only what it may write', async t => {
  const leader = new Leader()
  const query = (prefix: string): [string, string] => [`\u0100${prefix}\u01001\u0100a`, `\u0100${prefix}\u01001\u0100b`]
  for (const name of ['first', 'second']) leader.reserve(name, ['r', ['v', 'x'], query('r/')])
  for (const name of ['third', 'fourth']) leader.reserve(name, [query('w/')])
  t.equal(leader.granted, 'first second third')
  leader.send('first', packRelease(new Map(Object.entries({ r: 2, w: 3 }))))
  t.strictSame(leader.conflicts, [['w', 3]])
})

t.test('a follower and a full table grant nothing', async t => {
  const [follower, many, large] = [new Leader(), new Leader(), new Leader()]
  follower.leads = false
  follower.reserve('last', ['w'])
  for (const at of upTo(1024)) many.reserve(String(at), [`w${at}/`])
  many.reserve('last', ['w'])
  const ranges = upTo(600).map((at): [string, string] => [`w${at}`, `w${at}/`])
  for (const name of ['first', 'last']) large.reserve(name, ranges)
  t.strictSame(
    [follower, many, large].map(({ answers }) => answers.get('last')),
    [null, null, null]
  )
  large.reservations.closed(large.owner('first'))
  large.reserve('last', ranges)
  t.equal(large.answers.get('last'), false)
})

t.test('the table has all its room again, however held and waiting reservations have ended', async t => {
  const ranges = upTo(100).map((at): [string, string] => [`w${at}`, `w${at}/`])
  const names = upTo(12).map(String)
  const endings: Readonly<Record<string, (leader: Leader, name: string) => unknown>> = {
    released: (leader, name) => leader.send(name, packRelease(new Map())),
    disconnected: (leader, name) => leader.reservations.closed(leader.owner(name)),
    expired: ({ time }) => time.run(holdMsMax)
  }
  for (const [ending, end] of Object.entries(endings)) {
    const leader = new Leader()
    const refused = upTo(3).map(() => {
      leader.answers.clear()
      for (const name of names) leader.reserve(name, ranges)
      const count = names.filter(name => leader.answers.get(name) === null).length
      for (const name of names.toReversed()) end(leader, name)
      return count
    })
    t.strictSame(refused, [3, 3, 3], ending)
  }
})

t.test('a malformed request is refused, and another request is left to others', async t => {
  const leader = new Leader()
  const { value } = fc.letrec(tie => ({
    value: fc.oneof({ depthSize: 'small' }, fc.constantFrom(null, -1, 5, 'w'), fc.array(tie('value'), { maxLength: 3 }))
  }))
  const request = fc.tuple(fc.constantFrom('reserve', 'release'), fc.oneof(fc.nat(), value), fc.nat(), value, value)
  fc.assert(
    fc.property(request, fields => {
      try {
        leader.send('any', fields as MsgpackValue[])
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
    })
  )
  t.throws(() => leader.send('any', ['reserve', 0, 0, [[5], []], [[], []]]), { code: 'BAD_REQUEST' })
  t.notOk(leader.send('any', ['members']))
})

t.test('a reservation delays only the transactions and updates that write what its holder has read', async t => {
  const crowd = await Crowd.start()
  let end = (): void => {}
  const held = await crowd.hold(crowd.db(0), ['key', 'read'], new Promise<void>(resolve => (end = resolve)))
  const delayed = [0, 1].flatMap(at => [
    crowd.db(at).transact(tx => raise(tx, 'read')),
    crowd.db(at).update('key', value => String(Number(value) + 1))
  ])
  for (const db of [crowd.db(0), crowd.db(1)]) {
    const unrelated = db.transact(async tx => (await tx.get('key'), raise(tx, 'other')))
    t.ok((await crowd.timed(Promise.all([unrelated, db.transact(tx => tx.get('key'))]))) < 20)
  }
  end()
  await crowd.sim.end(Promise.all([held.call, ...delayed]))
  t.equal(held.runs, 2)
  t.match(await crowd.sim.end(crowd.db(2).getMany(['key', 'read'])), [{ value: '102' }, { value: '2' }])
})

t.test('all other writes pass a reservation, also in the same tick as a commit', async t => {
  const crowd = await Crowd.start()
  const keys = ['key', 'put', 'txn', 'conditional', 'blind', 'update']
  await crowd.hold(crowd.db(0), keys)
  const db = crowd.db(1)
  let writes: Promise<unknown>[] = []
  const { session } = db.internals
  const sendWrite = session.sendWrite.bind(session)
  session.sendWrite = (request, options) => {
    session.sendWrite = sendWrite
    const commit = sendWrite(request, options)
    writes = [
      db.put('put', '1'),
      db.put('conditional', '1', { ifAbsent: true }),
      db.txn().if(cmp('txn').absent()).then(op.put('txn', '1')).commit(),
      db.transact(tx => tx.put('blind', '1'))
    ]
    return commit
  }
  const update = db.update('update', () => '1')
  await crowd.sim.rest(20)
  const entries = await crowd.sim.end(db.getMany(keys))
  t.strictSame(
    entries.map(entry => entry?.value),
    ['0', '1', '1', '1', '1', undefined]
  )
  await crowd.sim.end(Promise.all([update, ...writes]))
})

t.test('a user who may not read the key that it writes passes a reservation', async t => {
  const crowd = await Crowd.start()
  const { auth } = crowd.db(0)
  const tokens: string[] = []
  const setUp = async (): Promise<void> => {
    await auth.addRole('writer')
    await auth.grantPermission('writer', 'write', { key: 'key' })
    await auth.grantPermission('writer', 'read', { key: 'source' })
    for (const user of ['root', 'writer']) {
      await auth.addUser(user, null)
      await auth.grantRole(user, user)
      tokens.push(await auth.createToken(user, { user }))
    }
    await auth.enable()
  }
  await crowd.sim.end(setUp())
  const [root, writer] = tokens.map(token => crowd.sim.client(undefined, token).db)
  await crowd.hold(root!, ['key'])
  const copy = writer!.transact(async tx => tx.put('key', (await tx.get('source'))?.value ?? ''))
  t.ok((await crowd.timed(copy)) < 100)
})

t.test('short calls pass the second long holder if that is cheap, or if they would expire', async t => {
  const orderAfter = (runMs: number, count: number, leftMs?: number, longLeftMs?: number): string => {
    const leader = new Leader()
    leader.reserve('holder', ['w'], 900, 2_200)
    leader.reserve('long', ['w'], 800, 2_200, longLeftMs)
    for (const at of upTo(count)) leader.reserve(`s${at}`, ['w'], 100 - at, holdMsOf(runMs), leftMs)
    leader.time.run(1_000)
    leader.send('holder', packRelease(new Map()))
    leader.time.run(1)
    leader.reserve('new', ['w'], 0, holdMsOf(runMs))
    while (!leader.answers.has('long')) {
      leader.time.run(runMs)
      leader.send([...leader.answers.keys()].at(-1)!, packRelease(new Map()))
    }
    return leader.granted
  }
  t.equal(orderAfter(5, 2), 'holder s0 s1 long')
  t.equal(orderAfter(30, 8), 'holder s0 s1 s2 long')
  t.equal(orderAfter(250, 8), 'holder long')
  t.equal(orderAfter(250, 8, 10_000), 'holder s0 s1 s2 s3 long', 'their timeouts end first')
  t.equal(orderAfter(250, 2, 3_000, 2_900), 'holder s0 s1 long', 'they could expire during its run')
})
