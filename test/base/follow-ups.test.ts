// Follow-ups run in the pass of their turn, and never keep the event loop from other work.
import { t } from 'tap'
import { FollowUps, soon } from '../../lib/base/follow-ups.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'

/**
 * An event loop that the test drives. `pass` runs the turns that were deferred before it, and returns what they logged.
 */
function eventLoop() {
  const turns: (() => void)[] = []
  const calls: string[] = []
  const clock = { now: 0 }
  const followUps = new FollowUps(() => clock.now)
  const nextPass = (turn: () => void): void => void turns.push(turn)
  const env = followUps.scheduling(nextPass)
  const accept = (): void => followUps.onAccepted(nextPass)
  const pass = (): string => {
    for (const turn of turns.splice(0)) turn()
    return calls.splice(0).join(' ')
  }
  return { env, clock, turns, accept, pass, log: (name: string) => (): void => void calls.push(name) }
}

t.test('follow-ups run in order after their turn, before other turns', async t => {
  const { env, pass, log } = eventLoop()
  env.defer(() => {
    env.defer(log('deferred'))
    env.soon(() => {
      env.soon(log('third'))
      log('first')()
    })
    env.soon(log('second'))
    log('turn')()
  })
  env.defer(log('other'))
  t.same([pass(), pass(), pass()], ['turn first second third other', 'deferred', ''])
})

t.test('outside a turn, a step is deferred', async t => {
  const { env, pass, log } = eventLoop()
  env.defer(log('turn'))
  env.soon(log('step'))
  env.defer(log('later'))
  t.equal(pass(), 'turn step later')
  env.soon(log('step'))
  t.equal(pass(), 'step')
})

t.test('a backlog yields after 4 ms', async t => {
  const { env, clock, pass, log } = eventLoop()
  const step = (): void => {
    log(String(clock.now++))()
    if (clock.now < 10) env.soon(step)
  }
  env.soon(step)
  t.same([pass(), pass(), pass()], ['0 1 2 3', '4 5 6 7', '8 9'])
})

t.test('turns wait while connections arrive, and then run in order, each in a callback of its own', async t => {
  const { env, turns, accept, pass, log } = eventLoop()
  env.defer(log('first'))
  for (let count = 0; count < 3; count++) {
    accept()
    t.equal(pass(), '')
  }
  env.defer(log('second'))
  t.equal(pass(), 'first', 'the callback of the second turn runs the older one')
  env.defer(log('third'))
  t.equal(turns.length, 2)
  t.same([pass(), pass()], ['second third', ''])
})

t.test('an endless stream of connections holds turns for 50 ms at most, and for half of the time', async t => {
  const { env, clock, accept, pass } = eventLoop()
  const ranAt: number[] = []
  const work = (): void => {
    ranAt.push(clock.now)
    clock.now += 10
    env.defer(work)
  }
  env.defer(work)
  for (; clock.now < 1_000; clock.now++) {
    accept()
    pass()
  }
  t.ok(ranAt[0]! >= 50 && ranAt[0]! <= 52, `the first turn runs at ${ranAt[0]} ms`)
  t.ok(ranAt.length >= 40 && ranAt.length <= 55, `${ranAt.length} turns of 10 ms run in a second`)
})

t.test('an exception cancels no other step', async t => {
  const { env, pass, log } = eventLoop()
  env.defer(() => {
    env.soon(() => {
      throw new Error('broken')
    })
    env.soon(log('step'))
  })
  t.throws(pass, /broken/)
  t.same([pass(), pass()], ['step', ''])
})

t.test('the environments of a process follow up on each other', async t => {
  const calls: string[] = []
  const [node, machine] = [realEnv(), realEnv()]
  // A stopped clock keeps a busy processor from using up the time for follow-ups.
  t.capture(performance, 'now', () => 0)
  node.defer(() => soon(machine, () => void calls.push('step')))
  await new Promise<void>(resolve => node.defer(resolve))
  t.same(calls, ['step'])
})
