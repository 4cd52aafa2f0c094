// A machine with two tables and a timer, and a consumer that mirrors its changes.
import assert from 'node:assert/strict'
import { type ChangeBatch, defineMachine, table, timer } from '../../../lib/machine/machine.ts'

export const bankWith = (history: '1d' | undefined) =>
  defineMachine({
    history,
    state: { accounts: table<number, number>(), holds: table<number, number>(), expiry: timer<number>() },
    commands: {
      transfer({ state: { accounts, holds, expiry } }, [from, to]: [number, number]) {
        accounts.set(from, (accounts.get(from) ?? 0) - 1)
        accounts.set(to, (accounts.get(to) ?? 0) + 1)
        holds.set(from, to)
        expiry.after(from, 200)
      }
    },
    timers: { expiry: ({ state }, key) => state.holds.delete(key) },
    queries: {
      scan: ({ state }) =>
        (['accounts', 'holds'] as const).flatMap(name =>
          state[name].list().map(({ key, value }) => [`${name} ${key}`, value] as const)
        )
    }
  })

/** It fails if a previous value differs from its own, which shows any gap or repetition. */
export class Mirror {
  readonly rows = new Map<string, unknown>()
  position: string | undefined
  batches = 0

  apply({ position, changes }: ChangeBatch): void {
    for (const { table: name, key, value, previous } of changes) {
      const id = `${name} ${JSON.stringify(key)}`
      assert.equal(this.rows.get(id), previous)
      if (value === undefined) this.rows.delete(id)
      else this.rows.set(id, value)
    }
    this.position = position
    this.batches++
  }
}
