// The indexes that one release declares. Only such a release can read an index, or refuse a value for it.
import { refuseInput } from '../../../base/errors/errors.ts'
import type { MemberIndexes, TableIndexDeclaration } from '../../../state/machine-indexes.ts'
import type { IndexDeclarers } from '../../administration.ts'
import type { DeclaredState, MachineDefinition } from '../../definition.ts'
import { IndexShape } from './index-shape.ts'
import { storedIndexesMax } from './stored-indexes.ts'

export interface ReleaseIndex extends TableIndexDeclaration {
  /** The name of the index under `by`. */
  readonly member: string
  readonly shape: IndexShape
}

/** The part of a release that its indexes depend on. */
export interface IndexedRelease {
  readonly definition: MachineDefinition
  readonly indexes: readonly ReleaseIndex[]
}

/** An application may start its node in each request, and a new array would be sent to all members each time. */
const indexesByState = new WeakMap<DeclaredState, readonly ReleaseIndex[]>()

/** @throws StrettoError BAD_REQUEST */
export function indexesOfState(state: DeclaredState): readonly ReleaseIndex[] {
  if (!indexesByState.has(state)) indexesByState.set(state, collectIndexes(state))
  return indexesByState.get(state)!
}

function collectIndexes(state: DeclaredState): ReleaseIndex[] {
  const all = Object.entries(state).flatMap(([table, { indexes = [] }]) =>
    indexes.map(({ name, fields, isUnique }) => {
      const definition = [table, ...fields].join(' ')
      return { name: `${table}.by.${name}`, member: name, definition, isUnique, shape: new IndexShape(definition) }
    })
  )
  if (all.length <= storedIndexesMax) return all
  refuseInput(`the machine declares ${all.length} indexes; the limit is ${storedIndexesMax}`)
}

export function declarersOf(definition: string, members: readonly MemberIndexes[]): IndexDeclarers {
  const declaring = members.filter(({ indexes }) => indexes?.some(index => index.definition === definition))
  return {
    declaredBy: [...new Set(declaring.map(({ id }) => id))].sort(),
    unknownMembers: members.filter(({ indexes }) => indexes === null).map(({ id }) => id)
  }
}
