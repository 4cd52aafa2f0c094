// The texts of errors for refused commands: they name the key, lease or limit.
import { t } from 'tap'
import type { ErrorCode } from '../../../lib/base/errors/errors.ts'
import { commandErrorText } from '../../../lib/client/write/error-text.ts'
import { type Command, packCommand, type TxnOperation } from '../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'

const key = new TextEncoder().encode('k')
const value = new Uint8Array(1)
const put = { op: 'put', key, value, ifRevision: null, previous: false } as const
const entry = [key, value, 3, 9, 2, 0]
const holder = { key: new TextEncoder().encode('jobs/\0lock\0billing\0x'), token: 7 }

function txn(...onTrue: readonly TxnOperation[]): Command & TxnOperation {
  return { op: 'txn', compares: [], onTrue, onFalse: [] }
}

const told: readonly [ErrorCode, Command, unknown, string][] = [
  ['CONDITION_FAILED', { ...put, ifRevision: 7 }, [entry], "'k' must be at revision 7, but is at revision 9"],
  ['CONDITION_FAILED', { ...put, ifRevision: 0 }, [entry], "'k' must not exist, but is at revision 9"],
  ['CONDITION_FAILED', { ...put, ifRevision: 7 }, [null], "'k' must be at revision 7, but does not exist"],
  ['CONDITION_FAILED', { ...put, ifRevision: 7 }, null, "'k' must be at revision 7"],
  [
    'CONDITION_FAILED',
    { op: 'delete', key, ifRevision: 7, previous: false },
    [null],
    "'k' must be at revision 7, but does not exist"
  ],
  ['FENCED', { ...put, fencing: holder }, null, "the lock 'billing' is no longer held with fencing token 7"],
  [
    'FENCED',
    { op: 'delete', key, ifRevision: null, previous: false, fencing: { key, token: 8 } },
    null,
    "'k' is no longer held with fencing token 8"
  ],
  ['LEASE_NOT_FOUND', { ...put, leaseId: 5 }, null, 'lease 5 does not exist or has ended'],
  ['LEASE_NOT_FOUND', { op: 'revoke', leaseId: 6 }, null, 'lease 6 does not exist or has ended'],
  [
    'LEASE_NOT_FOUND',
    { op: 'txn', compares: [], onTrue: [{ ...put, leaseId: 5 }], onFalse: [] },
    null,
    'a lease of the transaction does not exist or has ended'
  ],
  ['TOO_LARGE', { op: 'append', key, value }, null, "the value of 'k' would exceed 1048576 bytes"],
  [
    'TOO_LARGE',
    { ...put, previous: true },
    null,
    "the previous entries of 'k' and of keys written with it exceed 4194304 bytes"
  ],
  [
    'TOO_LARGE',
    { op: 'deleteRange', from: key, to: null },
    null,
    'it would read or change more than 10000 keys or 4194304 bytes in one step: delete the range in pages, with `atomic: false` or --paged'
  ],
  [
    'TOO_LARGE',
    { op: 'txn', compares: [], onTrue: [{ op: 'deleteRange', from: key, to: null }], onFalse: [] },
    null,
    'it would read or change more than 10000 keys or 4194304 bytes in one step: delete the range in pages, with `atomic: false` or --paged'
  ],
  ['COMPACTED', { op: 'compact', revision: 7 }, [120], 'revision 7 is compacted; the oldest readable revision is 120'],
  ['COMPACTED', { op: 'compact', revision: 7 }, null, 'revision 7 is compacted'],
  [
    'FUTURE_REVISION',
    { op: 'compact', revision: 900 },
    null,
    'revision 900 does not exist yet; the current one is 130'
  ],
  ['NO_SPACE', put, null, 'the state machine returned NO_SPACE'],
  [
    'BAD_REQUEST',
    txn(put, put),
    null,
    'it changes a key more than once, changes a value that is not an integer, or is malformed'
  ],
  [
    'BAD_REQUEST',
    { op: 'increment', key: new TextEncoder().encode('a\nb'), by: 1 },
    null,
    `the value of 'a?b' is not an integer, or the result would exceed ${Number.MAX_SAFE_INTEGER}`
  ]
]

for (const [code, command, answer, text] of told) {
  t.test(`${code} of a ${command.op}: ${text}`, t => {
    const verdict = { revision: 130, answer: answer === null ? null : pack(answer as never) }
    t.equal(commandErrorText(code, verdict, packCommand(command)), `not applied: ${text}`)
    t.end()
  })
}

t.test("errors of an application's own state machine have its text, or the code where it is lost", t => {
  t.equal(commandErrorText('FENCED', { revision: 1, answer: null, reason: 'full' }, value), 'full')
  for (const code of ['NO_SPACE', 'CONDITION_FAILED'] as const)
    t.equal(
      commandErrorText(code, { revision: 1, answer: value }, value),
      `not applied: the state machine returned ${code}`
    )
  t.match(commandErrorText('TIMED_OUT', { revision: 1, answer: null }, value), /`notAfter` had passed/)
  t.end()
})
