// Tells a node which indexes its applied state can serve, so that it can decide about readiness and leadership.
import { StrettoError } from '../../../base/errors/errors.ts'
import type { MachineIndexes, MemberIndexes, TableIndexDeclaration } from '../../../state/machine-indexes.ts'
import type { AppliedRows, StoredRows } from '../rows/stored-rows.ts'
import type { IndexedRelease } from './declared-indexes.ts'
import { readStoredIndexes, readValidIndex, storedIndexesMax } from './stored-indexes.ts'

interface IndexHost {
  readonly release: IndexedRelease
  nodeId: string
  otherMembers: readonly MemberIndexes[]
}

export function appliedIndexes(host: IndexHost, applied: AppliedRows): MachineIndexes {
  const read = <Result>(describe: (rows: StoredRows) => Result, ifUnreadable: Result): Result => {
    try {
      return applied.reading(() => describe(applied.rows), Number.POSITIVE_INFINITY)
    } catch (error) {
      if (error instanceof StrettoError) return ifUnreadable
      throw error
    }
  }
  return {
    inMemory: () => read(rows => rows.inMemory!.statuses(), []),
    lastInMemory: () => applied.rows.inMemory!.statuses({ catchesUp: false }),
    declared: () => host.release.indexes,
    awaited: indexes =>
      indexes.length === 0 ? null : read(rows => awaitedIn(rows, indexes), 'the indexes cannot be read'),
    excess: () => read(rows => excessIn(rows, host.release.indexes), null),
    setMembers(self, others) {
      host.nodeId = self
      host.otherMembers = others
    }
  }
}

function awaitedIn(rows: StoredRows, indexes: readonly TableIndexDeclaration[]): string | null {
  const awaited = indexes.find(({ definition }) => readValidIndex(rows, definition)?.state !== 'ready')
  if (awaited === undefined) return null
  const isPaused = readValidIndex(rows, awaited.definition)?.awaitsSpace
  // The text has no progress, because a node logs each change of its reason for not being ready.
  return `the index ${awaited.name} is being built${isPaused ? ', and waits for disk space' : ''}`
}

function excessIn(rows: StoredRows, declared: readonly TableIndexDeclaration[]): string | null {
  const kept = readStoredIndexes(rows).filter(({ state }) => state !== 'dropping')
  const { size } = new Set([...kept, ...declared].map(({ definition }) => definition))
  if (size <= storedIndexesMax) return null
  const advice = 'start the previous release, and remove unused ones with `stretto machine drop-index`'
  return `the stored and the declared indexes are ${size} together; the limit is ${storedIndexesMax}: ${advice}`
}
