// Refused inputs and warnings have the application's frame in their stack, however deep the check is.
import { mock } from 'node:test'
import { t } from 'tap'
import { StrettoError } from '../../lib/base/errors/errors.ts'
import { warn } from '../../lib/base/process/warn.ts'

const below = (frames: number, act: () => unknown): unknown => (frames === 0 ? act() : below(frames - 1, act))
const ownFunction = (act: () => unknown): unknown => below(40, act)

t.test('only the default limit of frames is raised, and it is restored', async t => {
  const { stackTraceLimit } = Error
  let warning: string | undefined
  const emit = mock.method(process, 'emitWarning', () => void (warning = new Error().stack))
  const found = [10, 3].map(limit => {
    Error.stackTraceLimit = limit
    ownFunction(() => warn('a slip'))
    const codes = ['BAD_REQUEST', 'TOO_LARGE', 'OVERLOADED'] as const
    const stacks = [warning, ...codes.map(code => ownFunction(() => new StrettoError(code, '').stack))]
    return [Error.stackTraceLimit, ...stacks.map(stack => String(stack).includes('ownFunction'))]
  })
  Error.stackTraceLimit = stackTraceLimit
  emit.mock.restore()
  t.strictSame(found, [
    [10, true, true, true, false],
    [3, false, false, false, false]
  ])
})
