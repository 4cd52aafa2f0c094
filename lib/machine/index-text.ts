// Describes an index for operators, in the same words on the command line and in the console.
import type { IndexDeclarers, ListedTableIndex } from './administration.ts'

export function indexStateText({ state, done, awaitsSpace, inMemory }: ListedTableIndex): string {
  if (inMemory?.failedRow) return `failed on ${inMemory.node} at the row ${inMemory.failedRow}: see its log`
  const entries = `${done} ${done === 1 ? 'entry' : 'entries'}`
  if (inMemory) return `${state} on ${inMemory.node}: ${state === 'failed' ? 'see its log' : entries}`
  if (state === 'building') return `building: ${done} rows so far${awaitsSpace ? ', waiting for disk space' : ''}`
  if (state === 'clearing' || state === 'dropping') return `${state}: ${entries} deleted`
  return state === 'ready' ? state : `${state}: no leader has begun to build it`
}

export function declarersText({ declaredBy, unknownMembers }: IndexDeclarers): string {
  return [...declaredBy, ...unknownMembers.map(id => `perhaps ${id}`)].join(', ') || 'no member'
}
