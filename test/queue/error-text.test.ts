// The text that a job keeps of what its handler has thrown.
import t from 'tap'
import { describeFailure } from '../../lib/queue/format/error-text.ts'

const textOf = (thrown: unknown): string => describeFailure(thrown).error

void t.test('an object that is no error is described by its message and its JSON, as far as it has them', async t => {
  t.equal(textOf({ message: 'slow down', status: 429 }), 'slow down {"message":"slow down","status":429}')
  t.equal(textOf({ message: 5 }), '{"message":5}')
  t.equal(textOf({ message: 'too large', size: 1n }), 'too large')
  t.equal(textOf({ size: 1n }), '[object Object]')
  t.same(describeFailure({ stack: 5 }), { error: '{"stack":5}', stack: undefined })
})

void t.test('five causes are kept, and the text and the stack are bounded', async t => {
  const chain = [7, 6, 5, 4, 3, 2, 1].reduce((cause, at) => new Error(String(at), { cause }), new Error('8'))
  t.equal(textOf(chain), [1, 2, 3, 4, 5, 6].map(at => `Error: ${at}`).join('; caused by '))
  const { error, stack } = describeFailure(new Error('x'.repeat(5000)))
  t.same([error.length, stack?.length], [1000, 2000])
})
