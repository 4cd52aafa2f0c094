// `Env` of a real process: timers never fire early, nor after they were cancelled.
import { t } from 'tap'
import { realEnv } from '../../lib/base/process/real-env.ts'

t.test('no timer fires early by the clock of the same Env', async t => {
  const env = realEnv()
  const early: number[] = []
  const one = (ms: number): Promise<void> =>
    new Promise(resolve => {
      const due = env.now() + ms
      env.after(ms, () => {
        if (env.now() < due) early.push(due - env.now())
        resolve()
      })
    })
  for (let round = 0; round < 20; round++) {
    await Promise.all([one(0), one(env.random(1_000) / 100), one(3 + env.random(1_000) / 500)])
  }
  t.same(early, [])
})

t.test('a wait that is longer than a timer supports takes several', async t => {
  const { setTimeout } = globalThis
  t.teardown(() => Object.assign(globalThis, { setTimeout }))
  const delays: number[] = []
  let fire = (): void => {}
  Object.assign(globalThis, {
    setTimeout: (look: () => void, ms: number) => {
      delays.push(ms)
      fire = look
    }
  })
  realEnv().after(60 * 86_400_000, () => t.fail('woken too early'))
  fire()
  t.same(delays, [2_147_483_647, 2_147_483_647])
})

t.test('a cancelled timer never fires', async t => {
  const env = realEnv()
  const takenBack = new Set<number>()
  let wrong = 0
  for (let number = 0; number < 200; number++) {
    const cancel = env.after(4.5, () => {
      if (takenBack.has(number)) wrong++
    })
    env.after(number / 40, () => {
      cancel()
      takenBack.add(number)
    })
  }
  await new Promise<void>(resolve => env.after(20, resolve))
  t.same([takenBack.size, wrong], [200, 0])
})

t.test('while the computer sleeps only the wall clock advances', async t => {
  let [wall, now] = [Date.now(), 1_000]
  t.intercept(Date, 'now', { value: () => wall })
  t.intercept(performance, 'now', { value: () => now })
  const env = realEnv()
  wall += 60_000
  now += 59_950
  t.equal(env.sleptMs!(), 0, 'a small difference is inaccuracy')
  wall += 5_000
  t.equal(env.sleptMs!(), 5_000)
  wall -= 10_000
  t.equal(env.sleptMs!(), 5_000, 'a clock that is set back takes nothing away')
})
