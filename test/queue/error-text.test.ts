// The text that a job keeps of what its handler has thrown.
import t from 'tap'
import { describeFailure, withShortError } from '../../lib/queue/format/error-text.ts'
import type { JobHeader } from '../../lib/queue/format/job-record.ts'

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

void t.test('an error gets the room that the others of its chain do not need, and a cut is marked', async t => {
  const lengthsOf = (...lengths: number[]): string[] => {
    const [message, ...errors] = lengths.map((length, at) => String(at).repeat(length))
    const texts = textOf(new AggregateError(errors, message)).split('; caused by ')
    return texts.map(text => `${text.length}${text.endsWith('...') ? ' cut' : ''}`)
  }
  const name = 'AggregateError: '.length
  t.strictSame(lengthsOf(992 - name, 8), ['992', '8'])
  t.strictSame(lengthsOf(993 - name, 8), ['992 cut', '8'])
  t.strictSame(lengthsOf(20 - name, 2000), ['20', '980 cut'])
  t.strictSame(lengthsOf(2000, 100, 290, 900), ['305 cut', '100', '290', '305 cut'])
})

void t.test('the error that a full quota shortens is marked too', async t => {
  const shortened = (error: string) => withShortError({ error } as JobHeader).error
  t.equal(shortened('x'.repeat(60)), 'x'.repeat(60))
  t.equal(shortened('x'.repeat(61)), `${'x'.repeat(57)}...`)
})
