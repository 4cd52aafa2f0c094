// `stretto token ...`: creates, lists and revokes tokens, with which programs log in.
import type { Command } from 'commander'
import { formatDuration, parseDuration } from '../../lib/base/text/duration-text.ts'
import { ttlMsMax } from '../../lib/protocol/kv/commands.ts'
import { restrictOptions } from '../support/options/action-options.ts'
import { type Actions, addActions, printDone } from '../support/options/actions.ts'
import { type ClientOptions } from '../support/options/client-options.ts'
import { outputOf, printJson, printResult, printTable, printValue } from '../support/output/print.ts'

interface TokenOptions extends ClientOptions {
  readonly ttl: string
}

const actions: Actions<TokenOptions> = {
  create: {
    takes: 'NAME [USER]',
    summary: 'create a token for a user (default: yourself) and print it; it cannot be shown again',
    prepare: ([name, user], options) => {
      const ttl = parseDuration(options.ttl, ttlMsMax)
      return async db => {
        const token = await db.auth.createToken(name!, { user, ttl })
        printResult(options, { name, token }, token, token)
      }
    }
  },
  list: {
    takes: '',
    summary: 'list all tokens, or only your own if you are not an administrator',
    prepare: (_, options) => async db => {
      const tokens = await db.auth.tokens()
      const output = outputOf(options)
      if (output === 'json') for (const token of tokens) printJson(token)
      else if (output === 'value') for (const { name } of tokens) printValue(name)
      else {
        const rows = tokens.map(({ name, user, remaining }) => [name, user, formatDuration(remaining)])
        await printTable(['token', 'user', 'left'], rows)
      }
    }
  },
  revoke: {
    takes: 'NAME',
    summary: 'revoke a token',
    prepare:
      ([name], options) =>
      async db => {
        await db.auth.revokeToken(name!)
        printDone(options, { name: name! }, `token ${name} revoked`)
      }
  }
}

export function token(command: Command): void {
  command.option('--ttl <duration>', 'create: how long the token is valid', '30d')
  restrictOptions(command, ['--ttl'], { usedBy: ['create'], refusedBy: ['revoke'] })
  addActions(command, actions)
}
