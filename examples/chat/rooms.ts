// Rooms and their messages. Each function checks its caller on the same state on which it acts.
import { shared } from 'stretto/machine'
import { userOf } from './sessions.ts'
import type { Query, Read, Rule } from './state.ts'

export type Visit = { session: string; room: string }

function requireMember(context: Read, { session, room }: Visit): string {
  return context.state.members.get([room, userOf(context, session)])?.user ?? context.refuse('NOT_A_MEMBER')
}

export function join(context: Rule, { session, room }: Visit) {
  const user = userOf(context, session)
  context.state.members.set([room, user], { room, user })
}

export function leave(context: Rule, visit: Visit) {
  context.state.members.delete([visit.room, requireMember(context, visit)])
}

export function send(context: Rule, { text, ...visit }: Visit & { text: string }) {
  const author = requireMember(context, visit)
  const [last] = context.state.messages.list({ prefix: [visit.room], reverse: true, limit: 1 })
  context.state.messages.set([visit.room, (last?.key[1] ?? 0) + 1], { author, text })
}

export function rooms(context: Read, session: string) {
  const where = { user: userOf(context, session) }
  return context.state.members.by.user.list({ where, limit: 100 }).map(({ value }) => value.room)
}

// A node runs this once for all viewers of a room.
const latest = shared(({ state }: Read, room: string) =>
  state.messages.list({ prefix: [room], reverse: true, limit: 50 }).map(({ value }) => value)
)

export function messages(context: Read, visit: Visit) {
  requireMember(context, visit)
  return latest(visit.room)
}

export function search(context: Query, { words, ...visit }: Visit & { words: string }) {
  requireMember(context, visit)
  const { messages } = context.state
  const hits = messages.by.words.search(words, { combineWith: 'AND', filter: ({ room }) => room === visit.room })
  // Each node may return equal scores in another order.
  hits.sort((one, other) => other.score - one.score || one['number'] - other['number'])
  // The index has the revision of the rows, so each hit has its message.
  return hits.slice(0, 20).map(({ number }) => messages.get([visit.room, number])!)
}
