// When a leader checks its backup, and what it uploads.
import { t } from 'tap'
import { usualPace as pace } from '../../lib/backup/pace.ts'
import {
  advanceUploads,
  firstSchedule,
  type UploadAction,
  type UploadEvent
} from '../../lib/backup/upload/upload-schedule.ts'

class Leader {
  now = 1_000
  #schedule = firstSchedule
  readonly #isEphemeral: boolean

  constructor(isEphemeral = false) {
    this.#isEphemeral = isEphemeral
  }

  /** The actions that follow the last of the events, with the milliseconds of a wait. */
  after(...events: readonly UploadEvent[]): string {
    let text = ''
    for (const event of events) {
      const [next, ...actions] = advanceUploads(
        { pace, isEphemeral: this.#isEphemeral },
        this.#schedule,
        event,
        this.now
      )
      this.#schedule = next
      text = actions.map(textOf).join(', ')
    }
    return text
  }
}

function textOf(action: UploadAction): string {
  if (action.kind === 'wait') return `wait ${action.ms}`
  return action.kind === 'check' && action.isComplete ? 'complete check' : action.kind
}

const due = { kind: 'due' } as const
const confirmed = { kind: 'confirmed', isStateDue: false } as const
const granted = { kind: 'granted', pages: 1, isStateDue: false } as const
const grantedQuickly = { ...granted, pages: null } as const
const intact = { kind: 'inventory-ended', pages: 1, isDamaged: false } as const
const sent = { kind: 'log-sent' } as const
const failed = { kind: 'failed' } as const
const urged = { kind: 'urged' } as const

t.test(
  'an inventory runs beside the rounds: after a quick check, and after an interval for each of its pages',
  async t => {
    const leader = new Leader()
    t.equal(leader.after(due), 'confirm')
    t.equal(leader.after(due), '', 'one round at a time')
    t.equal(leader.after(confirmed), 'check')
    t.equal(leader.after(grantedQuickly), 'remove-old, take-inventory, send-log')
    leader.now += 500
    t.equal(leader.after(sent), `wait ${pace.uploadMs - 500}`)
    leader.now += 2 * pace.checkMs
    t.equal(leader.after(due, confirmed), 'send-log', 'no round waits for it')
    t.equal(leader.after(sent, { ...intact, pages: 3 }), '')
    leader.now += 3 * pace.checkMs - 1
    t.equal(leader.after(due, confirmed), 'send-log')
    leader.now++
    t.equal(leader.after(sent, due, confirmed), 'take-inventory, send-log')
    t.equal(leader.after(sent, { kind: 'doubted' }, due, confirmed, grantedQuickly), 'send-log', 'one at a time')
    t.equal(leader.after(sent, intact, due, confirmed), 'take-inventory, send-log', 'it began before the doubt')
  }
)

t.test('only damage causes a complete check, which is repeated until it succeeds', async t => {
  const damaged = { ...intact, isDamaged: true }
  const leader = new Leader()
  t.equal(leader.after(due, confirmed, grantedQuickly, sent, damaged), 'confirm')
  t.equal(leader.after(confirmed), 'complete check')
  t.equal(leader.after(failed, due, confirmed), 'complete check')
  t.equal(leader.after(granted), 'send-log')
  t.equal(leader.after(failed, due, confirmed), 'check')
  t.equal(leader.after(grantedQuickly, failed, due, confirmed, damaged, grantedQuickly, sent), 'wait 0')
  t.equal(leader.after(due, confirmed), 'complete check', 'a quick check does not repair the damage')
})

t.test('an inventory that fails delays no upload, and is repeated after a pause that grows', async t => {
  const leader = new Leader()
  leader.after(due, confirmed, grantedQuickly)
  for (const pauseMs of [1_000, 2_000, 4_000]) {
    leader.after(sent, { kind: 'inventory-failed' })
    leader.now += pauseMs - 1
    t.equal(leader.after(due, confirmed), 'send-log')
    leader.now++
    t.equal(leader.after(sent, due, confirmed), 'take-inventory, send-log')
  }
})

t.test('a removal follows a complete full backup, unless the node is ephemeral', async t => {
  const events = [due, confirmed, granted, sent, { kind: 'removal-ended' }] as const
  const after = (leader: Leader, hasFailed: boolean): string =>
    leader.after(...events, { kind: 'state-ended', hasFailed }, due, confirmed, granted)
  t.equal(after(new Leader(), false), 'remove-old, send-log')
  t.equal(after(new Leader(true), false), 'send-log')
  t.equal(after(new Leader(true), true), 'remove-old, send-log', 'the store may be full')
})

t.test('a fault, a doubt and a full backup each cause a check', async t => {
  const stateEnded = { kind: 'state-ended', hasFailed: false } as const
  for (const events of [[due, failed], [{ kind: 'doubted' }], [stateEnded]] as const) {
    const leader = new Leader()
    leader.after(due, confirmed, granted, sent)
    t.equal(leader.after(...events, due, confirmed), 'check')
  }
  const leader = new Leader()
  t.equal(leader.after(due, confirmed, stateEnded, granted, sent), 'wait 0', 'also during a check')
  t.equal(leader.after(due, confirmed), 'check')
})

t.test('the pause grows with each fault in a row, unless the node is ephemeral', async t => {
  const pauses = (leader: Leader): string[] => Array.from({ length: 6 }, () => leader.after(due, failed))
  const waits = (...seconds: number[]): string[] => seconds.map(each => `wait ${1_000 * each}`)
  const leader = new Leader()
  t.strictSame(pauses(leader), waits(1, 2, 4, 8, 16, 16))
  t.equal(leader.after(due, confirmed, granted, sent, due, failed), 'wait 1000')
  t.strictSame(pauses(new Leader(true)), waits(1, 1, 1, 1, 1, 1))
})

t.test('a waiting commit begins a round at once, but not after a fault or a denial', async t => {
  const leader = new Leader()
  t.equal(leader.after(due, confirmed, granted, sent, urged), 'confirm')
  t.equal(leader.after(urged, confirmed, sent), 'wait 0')
  t.equal(leader.after(due, failed, urged), '')
  t.equal(leader.after(due, confirmed, { kind: 'denied', isFinal: true }), `wait ${pace.checkMs}`)
  t.equal(leader.after(urged), '')
})

t.test('one full backup and one removal run at a time', async t => {
  const leader = new Leader()
  const stateIsDue = { ...confirmed, isStateDue: true }
  t.equal(leader.after(due, confirmed, { ...granted, isStateDue: true }), 'remove-old, send-state, send-log')
  t.equal(leader.after(sent, { kind: 'head-failed' }, due, stateIsDue), 'send-log')
  t.equal(leader.after(sent, { kind: 'removal-ended' }, due, stateIsDue), 'remove-old, send-log')
})

t.test('a complete full backup is checked soon, and the next one may follow; a failed one waits', async t => {
  const stateIsDue = [due, confirmed, { ...granted, isStateDue: true }] as const
  const ended = (hasFailed: boolean) => ({ kind: 'state-ended', hasFailed }) as const
  const leader = new Leader()
  t.equal(leader.after(...stateIsDue, sent, ended(false)), `wait ${pace.uploadMs / 8}`)
  t.equal(leader.after(...stateIsDue), 'send-log')
  leader.now += pace.uploadMs
  t.equal(leader.after(sent, due, { ...confirmed, isStateDue: true }), 'send-state, send-log')
  t.equal(leader.after(ended(false)), '', 'a round in progress sets the next wait itself')
  t.equal(new Leader(true).after(...stateIsDue, sent, ended(false)), 'wait 0')
  t.equal(new Leader().after(...stateIsDue, sent, ended(true)), '')
})
