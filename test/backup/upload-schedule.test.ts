// When a leader checks its backup, and what it uploads.
import { t } from 'tap'
import { usualPace as pace } from '../../lib/backup/pace.ts'
import { advanceUploads, firstSchedule, type UploadEvent } from '../../lib/backup/upload/upload-schedule.ts'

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
      text = actions.map(action => (action.kind === 'wait' ? `wait ${action.ms}` : action.kind)).join(', ')
    }
    return text
  }
}

const due = { kind: 'due' } as const
const confirmed = { kind: 'confirmed', isStateDue: false } as const
const granted = { kind: 'granted', pages: 1, isStateDue: false } as const
const sent = { kind: 'log-sent' } as const
const failed = { kind: 'failed' } as const
const urged = { kind: 'urged' } as const

t.test('a check gives the right to upload for an interval for each page of its listing', async t => {
  const leader = new Leader()
  t.equal(leader.after(due), 'confirm')
  t.equal(leader.after(due), '', 'one turn at a time')
  t.equal(leader.after(confirmed), 'check')
  t.equal(leader.after({ ...granted, pages: 3 }), 'remove-old, send-log')
  leader.now += 500
  t.equal(leader.after(sent), `wait ${pace.uploadMs - 500}`)
  leader.now = 1_000 + 3 * pace.checkMs - 1
  t.equal(leader.after(due, confirmed), 'send-log')
  leader.now++
  t.equal(leader.after(sent, due, confirmed), 'check')
})

t.test('a fault, a doubt and a full backup each take that right away', async t => {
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

t.test('a waiting commit begins a turn at once, but not after a fault or a denial', async t => {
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
  t.equal(leader.after(ended(false)), '', 'a turn in progress sets the next wait itself')
  t.equal(new Leader(true).after(...stateIsDue, sent, ended(false)), 'wait 0')
  t.equal(new Leader().after(...stateIsDue, sent, ended(true)), '')
})
