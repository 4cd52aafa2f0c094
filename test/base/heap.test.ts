// The heap, compared with a sorted list.
import fc from 'fast-check'
import { t } from 'tap'
import { Heap } from '../../lib/base/structures/heap.ts'

t.test('a heap returns the first of its items, also after some were removed', async t => {
  const step = fc.oneof(
    fc.record({ op: fc.constant('push' as const), item: fc.nat(20) }),
    fc.record({ op: fc.constant('pop' as const) }),
    fc.record({ op: fc.constant('keep' as const), below: fc.nat(20) })
  )
  const property = fc.property(fc.array(step, { maxLength: 100, size: 'max' }), steps => {
    const heap = new Heap<number>((a, b) => a < b)
    let model: number[] = []
    for (const step of steps) {
      if (step.op === 'push') {
        heap.push(step.item)
        model.push(step.item)
      } else if (step.op === 'keep') {
        heap.keep(item => item < step.below)
        model = model.filter(item => item < step.below)
      } else if (heap.pop() !== model.shift()) return false
      model.sort((a, b) => a - b)
      if (heap.first !== model[0] || heap.size !== model.length) return false
    }
    return true
  })
  t.doesNotThrow(() => fc.assert(property))
})
