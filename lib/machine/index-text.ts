// Describes an index for operators, in the same words on the command line and in the console.
import type { IndexDeclarers, ListedTableIndex, MemberIndexState } from './administration.ts'

export function indexStateText({ state, done, awaitsSpace, inMemory, unknownMembers }: ListedTableIndex): string {
  if (inMemory !== undefined) {
    // A node of 0.17.0 describes only itself.
    const own = { id: inMemory.node, state, entries: done, failedRow: inMemory.failedRow } as MemberIndexState
    return memberStatesText(inMemory.members ?? [own], unknownMembers)
  }
  if (state === 'building') return `building: ${done} rows so far${awaitsSpace ? ', waiting for disk space' : ''}`
  if (state === 'clearing' || state === 'dropping') return `${state}: ${entriesText(done)} deleted`
  return state === 'ready' ? state : `${state}: no leader has begun to build it`
}

export function declarersText({ declaredBy, unknownMembers }: IndexDeclarers): string {
  return [...declaredBy, ...unknownMembers.map(id => `perhaps ${id}`)].join(', ') || 'no member'
}

/** Such as `failed on n2 at the row 7: see its log; ready on n1, n3: 300 entries`. */
function memberStatesText(members: readonly MemberIndexState[], unknownMembers: readonly string[]): string {
  const having = (wanted: MemberIndexState['state']) => members.filter(({ state }) => state === wanted)
  const describe = (group: readonly MemberIndexState[]): string => {
    const [counted] = group.flatMap(({ entries }) => (entries === null ? [] : `: ${entriesText(entries)}`))
    return `${group[0]!.state} on ${group.map(({ id }) => id).join(', ')}${counted ?? ''}`
  }
  const ready = having('ready')
  return [
    ...having('failed').map(
      ({ id, failedRow: row }) => `failed on ${id}${row ? ` at the row ${row}` : ''}: see its log`
    ),
    ...having('building').map(member => describe([member])),
    ...(ready.length === 0 ? [] : [describe(ready)]),
    ...(unknownMembers.length === 0 ? [] : [`unknown on ${unknownMembers.join(', ')}`])
  ].join('; ')
}

function entriesText(count: number): string {
  return `${count} ${count === 1 ? 'entry' : 'entries'}`
}
