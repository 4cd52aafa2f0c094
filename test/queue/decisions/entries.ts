// Builds what a worker reads from its queue, for the tests of the decisions that it takes without a cluster.

import type { Entry } from '../../../lib/client/results.ts'
import { encodeText } from '../../../lib/client/values/encoding.ts'
import { ticketKey } from '../../../lib/queue/format/group-tickets.ts'
import { encodeTerms, type Terms } from '../../../lib/queue/format/job-record.ts'
import { dueTimeOf, linePrefix, parseWaiting, rankOf, sectionOf } from '../../../lib/queue/format/queue-keys.ts'
import type { Candidate } from '../../../lib/queue/store/job-table.ts'
import type { GroupState } from '../../../lib/queue/worker/group-state.ts'
import type { FrontEntry } from '../../../lib/queue/worker/queue-front.ts'

/** The clock of the nodes at the beginning of a test. */
export const noon = 1_000_000

export const several = <Item>(length: number, make: (id: string, at: number) => Item, prefix = ''): Item[] =>
  Array.from({ length }, (_, at) => make(prefix + at, at))
export const idsOf = (entries: readonly Candidate[]): string[] => entries.map(({ id }) => id)

function entryOf(key: string, terms: Terms): FrontEntry {
  return { key, modRevision: 1, value: encodeTerms(terms), terms, section: sectionOf(key)!, ...parseWaiting(key) }
}

export const ready = (id: string, priority = 0, terms: Terms = {}, time = 1): FrontEntry =>
  entryOf(`due/${rankOf(priority, { time, order: 0 })}${id}`, terms)
export const timed = (id: string, time: number): FrontEntry => entryOf(`due/${dueTimeOf({ time, order: 0 })}${id}`, {})
export const scheduled = (id: string, terms: Terms, time = 1): FrontEntry =>
  entryOf(`due+${dueTimeOf({ time, order: 0 })}${id}`, { priority: 0, ...terms })
export const ticket = (group: string, priority = 0, revision = 1, order = 0): FrontEntry =>
  entryOf(ticketKey(group, priority, { time: 0, revision, order }), {})
export const timedTicket = (group: string, priority = 0, time = 1): FrontEntry =>
  entryOf(`due,${dueTimeOf({ time, order: 0 })}${group}`, { priority })
export const inLine = (id: string, priority = 0, terms: Terms = {}, time = 1): Candidate =>
  entryOf(linePrefix('g') + rankOf(priority, { time, order: 0 }) + id, terms)

export function stored<Value>(key: string, value: Value, version = 1): Entry<Value> {
  return { key, value, version, modRevision: 1, createRevision: 1, leaseId: 0 }
}

/** A group whose valid ticket is this one. */
export function groupOf(
  { id, key }: Candidate,
  line: readonly Candidate[],
  rest: Partial<GroupState> = {}
): GroupState {
  const status = stored(`turn/${id}`, encodeText(key))
  return {
    group: id,
    revision: 1,
    status,
    line,
    isCut: false,
    running: [],
    holder: null,
    rate: undefined,
    settings: {},
    ...rest
  }
}
