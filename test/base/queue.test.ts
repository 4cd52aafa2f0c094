// The queue, compared with an array.
import fc from 'fast-check'
import { t } from 'tap'
import { Queue } from '../../lib/base/structures/queue.ts'

t.test('a queue returns its items in their order', async () => {
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.constant('push' as const) },
    { weight: 3, arbitrary: fc.constant('shift' as const) },
    fc.constant('pop' as const)
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), fc.nat(3_000), (steps, first) => {
      const queue = new Queue<number>()
      const model: number[] = []
      let next = 0
      const push = (): void => {
        queue.push(next)
        model.push(next++)
      }
      for (let count = 0; count < first; count++) push()
      for (const step of steps) {
        if (step === 'push') push()
        else if (queue[step]() !== model[step]()) return false
        if (queue.length !== model.length || queue.last !== model.at(-1)) return false
      }
      while (model.length > 0) if (queue.shift() !== model.shift()) return false
      return queue.shift() === undefined && queue.pop() === undefined && queue.last === undefined
    })
  )
})

t.test('a cleared queue is empty', async t => {
  const queue = new Queue<string>()
  for (const item of ['a', 'b', 'c', 'd', 'e']) queue.push(item)
  queue.clear()
  t.equal(queue.length, 0)
  t.equal(queue.last, undefined)
  queue.push('f')
  t.equal(queue.shift(), 'f')
})

t.test('an item takes as long in a queue of 200,000 as in a short one', async t => {
  const time = (length: number): number => {
    const queue = new Queue<number>()
    for (let item = 0; item < length; item++) queue.push(item)
    const begun = process.cpuUsage()
    for (let item = 0; item < 200_000; item++) queue.push(queue.shift()!)
    return process.cpuUsage(begun).user
  }
  time(10)
  // To move the items for each `shift` takes over a hundred times as long.
  t.ok(time(200_000) < 20 * time(10) + 20_000)
})
