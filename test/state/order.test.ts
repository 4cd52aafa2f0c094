// Records that must be executed in order: no command overtakes an earlier one of its session.
import fc from 'fast-check'
import { t } from 'tap'
import type { RecordResult } from '../../lib/protocol/command-result.ts'
import { inOrderFlag, recordOffset } from '../../lib/protocol/record.ts'
import {
  type CommandRecord,
  commandProposal,
  MachineLog,
  Replica,
  resolveProposal,
  sessionOf
} from '../helpers/machine/machine-harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)
const session = sessionOf(0, 1)

function ordered(record: Omit<CommandRecord, 'session'>): Uint8Array {
  const proposal = commandProposal({ session, ...record })
  proposal[recordOffset.flags] = inOrderFlag
  return proposal
}

function serialsOf(replica: Replica): number[] {
  return replica.tally.order.map(name => Number(name.split(':')[1]))
}

t.test('a record that overtakes an earlier one is refused, and executed when it is repeated in order', async t => {
  const log = new MachineLog()
  const replica = new Replica()
  const [late] = replica.apply(log.cut(1, ordered({ serial: 3, commands: ['plain'] })))
  t.match(late?.refused, { code: 'UNAVAILABLE', fate: 'not-applied' })
  const block = log.cut(
    2,
    ordered({ serial: 1, commands: ['plain', 'refuse'] }),
    ordered({ serial: 4, commands: ['plain'] }),
    ordered({ serial: 3, commands: ['say:3'] }),
    ordered({ serial: 4, commands: ['plain'] })
  )
  t.same(
    replica.apply(block).map(answer => answer.refused?.code ?? null),
    [null, 'UNAVAILABLE', null, null]
  )
  t.same(serialsOf(replica), [1, 3, 4])
})

t.test('records that the client has given up, or that were revoked, are not waited for', async t => {
  const log = new MachineLog()
  const replica = new Replica()
  replica.apply(log.cut(1, ordered({ serial: 6, floor: 5, commands: ['plain'] })))
  replica.apply(log.cut(2, resolveProposal(session, [7])))
  replica.apply(log.cut(3, ordered({ serial: 8, floor: 5, commands: ['plain'] })))
  replica.apply(log.cut(4, ordered({ serial: 11, floor: 10, commands: ['plain'] })))
  t.same(serialsOf(replica), [6, 8, 11])
})

t.test('a repeated command gets its first answer', async t => {
  const log = new MachineLog()
  const replica = new Replica()
  const proposal = ordered({ serial: 1, commands: ['say:2'] })
  const [first] = replica.apply(log.cut(1, proposal))
  replica.apply(log.cut(2, ordered({ serial: 2, commands: ['plain'] })))
  const [again] = replica.apply(log.cut(3, proposal))
  t.same(again?.each, first?.each)
  t.same(serialsOf(replica), [1, 2])
})

const record = fc.record({
  kind: fc.constantFrom('command', 'command', 'command', 'command', 'resolve'),
  serial: fc.integer({ min: 1, max: 14 }),
  floor: fc.constantFrom(0, 0, 0, 1, 3, 6),
  commands: fc.array(fc.constantFrom('plain', 'plain', 'say:3', 'refuse'), { minLength: 1, maxLength: 3 }),
  restart: fc.constantFrom(false, false, false, true),
  flush: fc.boolean()
})

// A record that a slow follower forwarded could be overtaken by the next one of the same client: calls that were
// not awaited were applied out of order.
t.test(
  'commands are executed in the order of their serials with the same answers, regardless of arrival, batches and restarts',
  async t => {
    const property = fc.property(
      fc.array(record, { minLength: 1, maxLength: 30, size: 'max' }),
      fc.nat(5),
      (records, size) => {
        const log = new MachineLog()
        const alone = new Replica()
        const batched = new Replica()
        const answers: RecordResult[] = []
        const blocks = records.map(({ kind, serial, floor, commands }, at) => {
          const lower = Math.min(floor, serial - 1)
          if (kind === 'resolve') return log.cut(at, resolveProposal(session, [serial], lower))
          return log.cut(at, ordered({ serial, floor: lower, commands }))
        })
        for (const [at, block] of blocks.entries()) {
          answers.push(...alone.apply(block))
          if (records[at]!.flush) alone.flush()
          if (!records[at]!.restart) continue
          alone.restart()
          alone.apply(...blocks.slice(0, at + 1))
        }
        const together: RecordResult[] = []
        for (let at = 0; at < blocks.length; at += size + 1) {
          together.push(...batched.apply(...blocks.slice(at, at + size + 1)))
        }
        const serials = serialsOf(alone)
        const rising = serials.every((serial, at) => at === 0 || serial > serials[at - 1]!)
        return rising && serials.join() === serialsOf(batched).join() && same(answers, together)
      }
    )
    fc.assert(property, { numRuns: runs })
    t.pass(`${runs} logs`)
  }
)

function same(one: readonly RecordResult[], other: readonly RecordResult[]): boolean {
  return JSON.stringify(one) === JSON.stringify(other)
}
