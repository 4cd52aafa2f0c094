// `stretto auth ...`: enables and disables users, and shows whether they are enabled.
import type { Command } from 'commander'
import type { Client } from '../../lib/client/client.ts'
import { type Action, type Actions, addActions, printDone } from '../support/options/actions.ts'
import { type ClientOptions } from '../support/options/client-options.ts'
import { printResult, printWarning } from '../support/output/print.ts'

const lockOutWarning =
  'stretto auth: warning: no user with the role root has a password or a token, so they can log in only with a ' +
  "client certificate, which 'stretto certs --client NAME' creates"

const actions: Actions<ClientOptions> = {
  enable: switchTo('enabled', {
    summary: 'require a login for every request; a user with the role root must exist',
    meaning: 'every request needs a login'
  }),
  disable: switchTo('disabled', {
    summary: 'give full access to admitted clients without a login; logins keep their roles',
    meaning: 'admitted clients without a login have full access'
  }),
  status: {
    takes: '',
    summary: 'show whether users are enabled, and the user of this command',
    prepare: (_, options) => async db => {
      const status = await db.auth.status()
      const { enabled, users, roles, tokens, user } = status
      const state = enabled ? 'enabled' : 'disabled'
      const login = user === null ? '' : `\nlogged in as ${user}`
      const text = `users are ${state}: ${users} users, ${roles} roles, ${tokens} tokens${login}`
      printResult(options, status, state, text)
    }
  }
}

function switchTo(
  state: 'enabled' | 'disabled',
  { summary, meaning }: { readonly summary: string; readonly meaning: string }
): Action<ClientOptions> {
  return {
    takes: '',
    summary,
    prepare: (_, options) => async db => {
      const locksOut = state === 'enabled' && (await wouldLockOutRoot(db))
      await (state === 'enabled' ? db.auth.enable() : db.auth.disable())
      printDone(options, { auth: state }, `users are ${state}: ${meaning}`)
      if (locksOut) printWarning(lockOutWarning)
    }
  }
}

/** This is asked beforehand, because the command may be unable to read anything once users are enabled. */
async function wouldLockOutRoot(db: Client<Uint8Array>): Promise<boolean> {
  if ((await db.auth.status()).enabled) return false
  const roots = (await db.auth.users()).filter(({ roles }) => roles.includes('root'))
  const tokenOwners = new Set((await db.auth.tokens()).map(({ user }) => user))
  return !roots.some(({ name, hasPassword }) => hasPassword || tokenOwners.has(name))
}

export function auth(command: Command): void {
  addActions(command, actions)
}
