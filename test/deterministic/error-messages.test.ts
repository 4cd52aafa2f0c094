// Replicas agree on a result or an event with an error, although 0.16.0 sends no message and Node may reword one.
import { t } from 'tap'
import { comparedForm } from '../../lib/deterministic/compared-form.ts'
import { outputChecks, packEvent, queryJson } from '../../lib/deterministic/json-calls.ts'
import { ValueMessage } from '../../lib/protocol/machine/json-message.ts'

const withoutMessages = (value: unknown): Uint8Array => new ValueMessage(value, outputChecks).pack()
const answerOf = (value: unknown): Uint8Array =>
  queryJson({ apply() {}, query: () => value }, withoutMessages(null), {} as never)
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex')

const shapes: Record<string, (error: object) => unknown> = {
  alone: error => error,
  'twice in a list': error => [error, 1, error],
  'beside a date': error => ({ at: new Date(5), error }),
  'beside values that look like its mark': error => [['message', undefined, 'message', 'x'], { message: 'x' }, error],
  'in a field of another error': error => Object.assign(new Error('outer'), { message: undefined, error })
}

for (const [name, shape] of Object.entries(shapes)) {
  t.test(`an error ${name} is compared and stored without its message`, async t => {
    const value = shape(Object.assign(new Error('the parcel is late'), { code: 'LATE' }))
    const [sent, former] = [answerOf(value), withoutMessages(value)]
    t.match(Buffer.from(sent).toString(), 'the parcel is late')
    t.equal(hex(comparedForm(sent, 'stored')), hex(former))
    t.equal(hex(comparedForm(sent, 'answer')), hex(comparedForm(former, 'answer')))
    const formerEvent = packEvent(shape({ code: 'LATE' }))
    t.equal(hex(comparedForm(packEvent(value), 'event')), hex(comparedForm(formerEvent, 'event')))
  })
}
