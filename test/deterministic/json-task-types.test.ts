// The types of rules, handlers and `context.state` follow from the declaration. `npm run check` fails if they do not.
import { t } from 'tap'
import { jsonMachine, type MemoryMachine, type startNode, type TaskContext } from '../../lib/embedded/embed.ts'
import { type EffectHandlers, effect, timer } from '../../lib/machine/machine.ts'
import type { SimulateOptions, simulate } from '../../lib/sim/simulate.ts'

type Accepts<Wanted, Given> = Given extends Wanted ? true : false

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
        false satisfies Accepts<Parameters<typeof publish>[0], { taken: number }>
        false satisfies Accepts<Parameters<typeof mail>[0], number>
      }
    },
    results: {
      charge(_, { seat }, result) {
        if (result.ok && result.value === 'declined') this.held.delete(seat)
      }
    }
  })

type Options = NonNullable<Parameters<typeof jsonMachine<Seats, typeof state>>[1]>

t.test('a missing or unknown rule does not compile, and is refused', async t => {
  const expiry = (): void => {}
  true satisfies Accepts<Options, { state: typeof state; timers: { expiry: typeof expiry } }>
  false satisfies Accepts<Options, { state: typeof state }>
  false satisfies Accepts<Options, { state: typeof state; timers: {} }>
  false satisfies Accepts<keyof NonNullable<Options['timers']>, 'bell'>
  false satisfies Accepts<keyof NonNullable<Options['results']>, 'expiry'>
  const create = (rules: object) => () => jsonMachine(new Seats(), { state, ...rules } as Options)
  t.throws(create({}), /timer expiry needs/)
  t.throws(create({ timers: {} }), /timer expiry needs/)
  t.throws(create({ timers: { expiry, bell: expiry } }), /timer bell needs/)
  t.throws(create({ timers: { expiry }, results: { expiry } }), /needs an effect/)
})

void (() =>
  jsonMachine(
    {
      count: 0,
      apply(seat: number, { state: { expiry } }) {
        expiry.after(seat, ++this.count)
        false satisfies Accepts<Parameters<typeof expiry.cancel>[0], string>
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
  const anyMachine = <Given extends MemoryMachine>(given: Given) => [given, start({ dataDir, machine: given })] as const
  type Machine = typeof machine
  type Starts<Given> = Accepts<Parameters<typeof start<Machine>>[0], { dataDir: string; machine: Machine } & Given>
  true satisfies Starts<{ effects: { charge: () => 'paid'; mail: typeof mail } }>
  false satisfies Starts<{}>
  false satisfies Starts<{ effects: { mail: typeof mail } }>
  false satisfies Starts<{ effects: { charge: () => 'lost'; mail: typeof mail } }>
  return [
    start({ dataDir, machine, effects, pauseTasks: true }),
    start({ dataDir, machine, effects: { charge: async () => 'paid', mail: text => text.length } }),
    start({ dataDir, machine: bell }),
    start({ dataDir, machine: jsonMachine({ apply() {}, query() {} }) }),
    anyMachine(bell)
  ]
})

void ((run: typeof simulate) => {
  const common = { machine: createMachine, workload: async () => {} }
  type Handlers = NonNullable<SimulateOptions<typeof state>['effects']>
  true satisfies Accepts<Handlers, { charge: () => 'paid' }>
  false satisfies Accepts<Handlers, { charge: () => 'lost' }>
  false satisfies Accepts<keyof Handlers, 'fax'>
  return [
    run({ ...common, effects: { charge: ({ seat }) => (seat > 0 ? 'paid' : 'declined') } }),
    run({ ...common, machine: () => createMachine(), effects: { mail: text => text.length } })
  ]
})
