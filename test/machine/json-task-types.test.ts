// The types of rules, handlers and `context.state` follow from the declaration. `npm run check` fails if they do not.
import { t } from 'tap'
import { jsonMachine, type MemoryMachine, type startNode, type TaskContext } from '../../lib/embedded/embed.ts'
import { type EffectHandlers, effect, timer } from '../../lib/machine/machine.ts'
import type { simulate } from '../../lib/sim/simulate.ts'

const state = {
  expiry: timer<number>(),
  charge: effect<{ seat: number }, 'paid' | 'declined'>(),
  mail: effect<string>()
}

class Seats {
  held = new Set<number>()
  apply(seat: number, context: TaskContext<typeof state, { freed: number }>): void {
    context.state.expiry.after(seat, '10m')
  }
  query(): number {
    return this.held.size
  }
}

const createMachine = () =>
  jsonMachine(new Seats(), {
    state,
    timers: {
      expiry({ publish, due, state: { mail } }, seat) {
        this.held.delete(seat)
        publish({ freed: seat })
        mail(due.toISOString())
        // @ts-expect-error -- a rule publishes the events of `apply`
        publish({ taken: seat })
        // @ts-expect-error -- the data of a mail is a string
        mail(seat)
      }
    },
    results: {
      charge(_, { seat }, result) {
        if (result.ok && result.value === 'declined') this.held.delete(seat)
      }
    }
  })

t.test('a missing or unknown rule does not compile, and is refused', async t => {
  const expiry = (): void => {}
  // @ts-expect-error -- `timers` is missing
  t.throws(() => jsonMachine(new Seats(), { state }), /timer expiry needs/)
  // @ts-expect-error -- the rule is missing
  t.throws(() => jsonMachine(new Seats(), { state, timers: {} }), /timer expiry needs/)
  // @ts-expect-error -- there is no such timer
  t.throws(() => jsonMachine(new Seats(), { state, timers: { expiry, bell: expiry } }), /timer bell needs/)
  // @ts-expect-error -- there is no such effect
  t.throws(() => jsonMachine(new Seats(), { state, timers: { expiry }, results: { expiry } }), /needs an effect/)
})

void (() =>
  jsonMachine(
    {
      count: 0,
      apply(seat: number, { state: { expiry } }) {
        expiry.after(seat, ++this.count)
        // @ts-expect-error -- the key is a number
        expiry.cancel('seat')
      },
      query() {}
    },
    {
      state,
      timers: {
        expiry({ publish }, seat) {
          publish(this.count + seat)
        }
      }
    }
  ))

void ((start: typeof startNode) => {
  const [dataDir, machine, mail] = ['data', createMachine(), () => {}]
  const effects: EffectHandlers<typeof machine> = { charge: ({ seat }) => (seat > 0 ? 'paid' : 'declined'), mail }
  const bell = jsonMachine({ apply() {}, query() {} }, { state: { bell: timer() }, timers: { bell() {} } })
  const anyMachine = <Machine extends MemoryMachine>(given: Machine) => start({ dataDir, machine: given })
  return [
    start({ dataDir, machine, effects, pauseTasks: true }),
    start({ dataDir, machine, effects: { charge: async () => 'paid', mail: text => text.length } }),
    start({ dataDir, machine: bell }),
    start({ dataDir, machine: jsonMachine({ apply() {}, query() {} }) }),
    anyMachine(bell),
    // @ts-expect-error -- `effects` is missing
    start({ dataDir, machine }),
    // @ts-expect-error -- a handler is missing
    start({ dataDir, machine, effects: { mail } }),
    // @ts-expect-error -- the handler returns another value
    start({ dataDir, machine, effects: { charge: () => 'lost', mail } })
  ]
})

void ((run: typeof simulate) => {
  const common = { machine: createMachine, workload: async () => {} }
  return [
    run({ ...common, effects: { charge: ({ seat }) => (seat > 0 ? 'paid' : 'declined') } }),
    run({ ...common, machine: () => createMachine(), effects: { mail: text => text.length } }),
    // @ts-expect-error -- the handler returns another value
    run({ ...common, effects: { charge: () => 'lost' } }),
    // @ts-expect-error -- there is no such effect
    run({ ...common, effects: { fax() {} } })
  ]
})
