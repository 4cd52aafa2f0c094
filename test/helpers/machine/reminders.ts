// A defined machine with a table, a timer and an effect, so that its log has every kind of record.
import { defineMachine, effect, table, timer } from '../../../lib/machine/machine.ts'

export const reminders = defineMachine({
  state: { notes: table<string>(), reminder: timer(), mail: effect<string>() },
  commands: {
    write({ state }, { key, text }: { key: string; text: string }) {
      state.notes.set(key, text)
    },
    erase({ state }, key: string) {
      state.notes.delete(key)
    },
    remind({ state }, key: string) {
      state.reminder.after(key, '1ms')
    }
  },
  timers: {
    reminder({ state }, key) {
      state.notes.set(key, 'reminded')
      state.mail(key)
    }
  },
  queries: { note: ({ state }, key: string) => state.notes.get(key) }
})
