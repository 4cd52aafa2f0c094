// Transaction results are the same on all replicas, regardless of their compaction, and contain nothing that was not
// requested.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import type { TxnCommand, TxnOperation } from '../../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, unpack } from '../../../lib/protocol/msgpack.ts'
import type { Outcomes } from '../../../lib/state/state-machine.ts'
import { HistoryHarness } from '../../helpers/machine/kv-history-model.ts'
import { anyCommandArbitrary } from './arbitrary-command.ts'
import { text } from './harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)
const transactionArbitrary = anyCommandArbitrary.filter(command => command.op === 'txn')
const recordArbitrary = fc.array(anyCommandArbitrary, { minLength: 1, maxLength: 4 })
const actArbitrary = fc.oneof(
  { weight: 4, arbitrary: fc.record({ act: fc.constant('apply' as const), commands: recordArbitrary }) },
  { weight: 1, arbitrary: fc.record({ act: fc.constant('order' as const), share: fc.nat(100) }) },
  { weight: 2, arbitrary: fc.record({ act: fc.constantFrom('flush' as const, 'cut' as const, 'crash' as const) }) }
)

t.test('etcd #18667: transactions have the same effects and results on replicas with and without history', async t => {
  const property = fc.property(fc.array(actArbitrary, { minLength: 5, maxLength: 25, size: 'max' }), acts => {
    const [whole, other] = [new HistoryHarness(1), new HistoryHarness(2)]
    for (const each of acts) {
      if (each.act === 'apply') assert.deepEqual(other.apply(each.commands), whole.apply(each.commands))
      else if (each.act === 'order') {
        const revision = Math.max(1, Math.floor((whole.machine.revision * each.share) / 100))
        assert.equal(other.order(revision), whole.order(revision))
      } else if (each.act === 'crash') other.crash()
      else {
        // One of them alone: its log is cut behind what it has on disk, and its history goes.
        other.flush()
        if (each.act === 'cut' && other.flushed.index > other.log.base) other.cut(other.flushed.index)
        other.settle()
      }
    }
    assert.equal(other.machine.revision, whole.machine.revision)
    assert.deepEqual(other.range({}, 1e6), whole.range({}, 1e6))
  })
  fc.assert(property, { numRuns: runs })
  t.pass(`${runs} runs`)
})

/** All entries in a response, at any depth. `valued`: with their value. */
function entriesIn(answer: MsgpackValue): { readonly key: string; readonly valued: boolean }[] {
  if (!Array.isArray(answer)) return []
  const [key, value] = answer as MsgpackValue[]
  if (answer.length === 6 && key instanceof Uint8Array) return [{ key: text(key), valued: value !== null }]
  return (answer as MsgpackValue[]).flatMap(entriesIn)
}

/** Whether the operation requests the entry of this key; `valued`: with its value. */
function requests(step: TxnOperation, key: string, valued: boolean): boolean {
  if (step.op === 'get') return text(step.key) === key
  if (step.op === 'put' || step.op === 'delete') return step.previous && text(step.key) === key
  if (step.op !== 'range' || step.countOnly || (valued && step.keysOnly)) return false
  return key >= text(step.from) && (step.to === null || key < text(step.to))
}

/** Checks that each response contains only entries that its operation requests. */
function checkResponses({ onTrue, onFalse }: TxnCommand, [succeeded, responses]: readonly MsgpackValue[]): void {
  const steps = succeeded === 1 ? onTrue : onFalse
  for (const [at, response] of (responses as MsgpackValue[]).entries()) {
    const step = steps[at]!
    if (step.op === 'txn') checkResponses(step, response as MsgpackValue[])
    else
      for (const { key, valued } of entriesIn(response))
        assert(requests(step, key, valued), `${step.op} returns ${key}`)
  }
}

t.test(
  'etcd CVE-2026-44283: results contain previous entries and leases only where an operation requests them',
  async t => {
    const property = fc.property(recordArbitrary, fc.array(transactionArbitrary, { minLength: 1 }), (before, txns) => {
      const story = new HistoryHarness()
      story.apply(before)
      for (const txn of txns) {
        const [{ each }] = story.apply([txn]) as [Outcomes]
        const { status, answer } = each![0]!
        if (status === 0) checkResponses(txn, unpack(answer!) as MsgpackValue[])
        else assert.equal(answer, null, 'a refused transaction returns no entries')
      }
    })
    fc.assert(property, { numRuns: runs })
    t.pass(`${runs} runs`)
  }
)
