// Errors for malformed transactions in JSON.
/* oxlint-disable unicorn/no-thenable -- the branches of a transaction are named so */
import { t } from 'tap'
import { readTxnJson } from '../../bin/support/input/txn-json.ts'

t.test('a malformed transaction is refused with the reason', async t => {
  const faults: readonly (readonly [object, RegExp])[] = [
    [[], /must be an object/],
    [{ when: [] }, /unknown field 'when' in a transaction: use if, then, else/],
    [{ then: {} }, /'then' must be a list/],
    [{ then: [{ put: 'a' }] }, /either value or valueBase64/],
    [{ then: [{ put: 'a', value: 'x', by: 3 }] }, /unknown field 'by' in 'put'/],
    [{ then: [{ put: 'a', valueBase64: '?' }] }, /invalid base64/],
    [{ then: [{ put: 'a', value: '\udcff' }] }, /unpaired surrogate/],
    [{ if: [{ key: 'a', value: { eq: '\udcff' } }] }, /unpaired surrogate/],
    [{ then: [{ put: 'a', value: 'x', ttl: 3600 }] }, /^'ttl' 3600 is missing a unit: write "3600s" or "3600ms"$/],
    [{ then: [{ put: 'a', value: 'x', ttl: '3600' }] }, /^'3600' is not a duration/],
    [{ then: [{ put: 'a', get: 'b', value: '' }] }, /an operation needs exactly one of/],
    [{ then: [{ add: 'a', by: 0.5 }] }, /'by' must be a whole number/],
    [{ if: [{ key: 'a' }] }, /a comparison needs exactly one of/],
    [{ if: [{ key: 'a', version: { eq: 0, ne: 1 } }] }, /one of eq, ne, lt, gt/],
    [{ if: [{ prefix: 'a', exists: true }] }, /a range supports only "absent": true/]
  ]
  for (const [input, message] of faults) t.throws(() => readTxnJson(input), { message }, JSON.stringify(input))
})
