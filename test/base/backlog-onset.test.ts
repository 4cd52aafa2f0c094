// Which calls of a backlog get a turn while an overload is only suspected.
import { t } from 'tap'
import { Backlog, type BacklogPlace } from '../../lib/base/backlog.ts'

t.test('a backlog whose turns are long keeps serving until it sheds', async t => {
  const [timeoutMs, turnMs, width] = [1_000, 100, 10]
  let now = 0
  const backlog = new Backlog({ now: () => now }, { width, onEmpty: () => {} })
  const places = new Set<BacklogPlace>()
  let [servedAt, longestGapMs] = [0, 0]
  // The calls arrive at more than three times the capacity.
  for (; !backlog.isOverloaded && now < 5 * timeoutMs; now += 3) {
    places.add(backlog.join({ timeoutMs, deadline: now + timeoutMs, admit: place => backlog.begin(place), shed() {} }))
    for (const place of places) {
      const isServed = now >= (place.beganAt ?? now) + turnMs
      if (!isServed && now < place.waiter.deadline) continue
      places.delete(place)
      backlog.leave(place, isServed ? 'served' : 'expired')
      if (isServed) servedAt = now
    }
    longestGapMs = Math.max(longestGapMs, now - servedAt)
  }
  t.ok(backlog.isOverloaded)
  t.ok(longestGapMs <= 3 * turnMs, `no call was served for ${longestGapMs} ms`)
})

t.test('after single turns were wasted, a call with a quarter of its timeout left still gets its turn', async t => {
  const timeoutMs = 1_000
  let now = 0
  const backlog = new Backlog({ now: () => now }, { width: 1, onEmpty: () => {} })
  const joinAt = (time: number): BacklogPlace => {
    now = time
    return backlog.join({ timeoutMs, deadline: now + timeoutMs, admit: place => backlog.begin(place), shed() {} })
  }
  const [first, second, ...wasted] = [0, 0, 0, 60, 120, 180, 240].map(joinAt)
  now = 400
  backlog.leave(first!, 'served')
  const [next] = [490, 790, 790, 790].map(joinAt)
  backlog.leave(second!, 'served')
  for (const place of wasted) {
    now = place.waiter.deadline
    backlog.leave(place, 'expired')
  }
  t.ok(backlog.isFailing)
  t.equal(next!.beganAt, 1_240)
})
