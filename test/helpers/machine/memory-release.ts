// A release with an index in memory, which can follow those of `index-scenario.ts` in a deploy.
import { defineMachine, inMemory, table } from '../../../lib/machine/machine.ts'
import type { Release, Row } from '../sim/index-scenario.ts'

/** `count` reads the index, and `size` scans the table. */
export function memoryRelease(failsFor: (row: Row) => boolean = () => false): Release {
  const keys = inMemory({
    create: () => new Set<number>(),
    entry(row: Row, key: number) {
      if (failsFor(row)) throw new Error('a bug')
      return key
    },
    add: (all, key) => all.add(key),
    remove: (all, key) => all.delete(key)
  })
  const release = defineMachine({
    state: { rows: table<Row, number>().indexed({ indexes: { keys } }) },
    commands: {
      write({ state: { rows } }, writes: [number, Row | null][]) {
        for (const [key, row] of writes)
          if (row === null) rows.delete(key)
          else rows.set(key, row)
      }
    },
    queries: { count: ({ state }) => state.rows.by.keys.size, size: ({ state }) => state.rows.list().length }
  })
  return release as unknown as Release
}
