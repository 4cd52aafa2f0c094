// `stretto auth ...`: enables and disables users, and shows whether they are enabled.
import type { Command } from 'commander'
import { type Action, type Actions, addActions, printDone } from '../support/options/actions.ts'
import { type ClientOptions } from '../support/options/client-options.ts'
import { printResult } from '../support/output/print.ts'

const actions: Actions<ClientOptions> = {
  enable: switchTo('enabled', {
    summary: 'require a login for every request; a user with the role root must exist',
    meaning: 'every request needs a login'
  }),
  disable: switchTo('disabled', {
    summary: 'allow every request without a login',
    meaning: 'every request is allowed'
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
      await (state === 'enabled' ? db.auth.enable() : db.auth.disable())
      printDone(options, { auth: state }, `users are ${state}: ${meaning}`)
    }
  }
}

export function auth(command: Command): void {
  addActions(command, actions)
}
