// Puts the machine together. Only the server can call it, and pages reach only what `router.ts` lists.
import { defineMachine } from 'stretto/machine'
import { join, leave, messages, rooms, search, send } from './rooms.ts'
import { sessionEnd, signUp, userOf } from './sessions.ts'
import { refusals, state } from './state.ts'

export default defineMachine({
  state,
  refusals,
  commands: { signUp, join, leave, send },
  queries: { userOf, rooms, messages, search },
  timers: { sessionEnd }
})
