// The state and the refusals of the chat. The files with its rules take the types of their contexts from here.
import MiniSearch from 'minisearch'
import {
  type DefinedQueryContext,
  inMemory,
  type ReadContext,
  type RuleContext,
  refusal,
  table,
  timer
} from 'stretto/machine'

export const state = {
  users: table<{ since: Date }>(),
  sessions: table<{ user: string }>(),
  sessionEnd: timer(),
  members: table<{ room: string; user: string }, [room: string, user: string]>().indexed({
    indexes: { user: ['user', 'room'] }
  }),
  messages: table<{ author: string; text: string }, [room: string, number: number]>().indexed({
    indexes: {
      // Each node builds this full-text index from the rows, and keeps it in its heap.
      words: inMemory({
        create: () => new MiniSearch({ fields: ['text'], storeFields: ['room', 'number'] }),
        entry: ({ text }, [room, number]) => ({ id: `${number} ${room}`, room, number, text }),
        add: (index, entry) => index.add(entry),
        remove: (index, entry) => index.remove(entry)
      })
    }
  })
}

export const refusals = {
  SIGNED_OUT: refusal('choose a name first'),
  NAME_TAKEN: refusal('this name is taken'),
  NOT_A_MEMBER: refusal('join the room first')
}

export type Rule = RuleContext<typeof state, typeof refusals>
export type Read = ReadContext<typeof state, typeof refusals>
export type Query = DefinedQueryContext<typeof state, typeof refusals>
