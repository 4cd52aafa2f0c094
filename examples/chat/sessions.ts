// Guests and their sessions. A real login verifies a password in the server, and then issues a new cookie.
import type { Read, Rule } from './state.ts'

export function userOf({ state, refuse }: Read, session: string): string {
  return state.sessions.get(session)?.user ?? refuse('SIGNED_OUT')
}

export function signUp({ state, now, refuse }: Rule, { session, user }: { session: string; user: string }) {
  if (state.users.get(user)) throw refuse('NAME_TAKEN')
  state.users.set(user, { since: now })
  state.sessions.set(session, { user })
  state.sessionEnd.after(session, '30d')
}

export function sessionEnd({ state }: Rule, session: string) {
  state.sessions.delete(session)
}
