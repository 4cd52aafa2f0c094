// `stretto user ...`: adds, deletes and lists users, sets their passwords, and grants them roles.

import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { checkNewPassword } from '../../lib/base/text/pasted-value.ts'
import type { UserInfo } from '../../lib/client/client.ts'
import { readLoginFile } from '../../lib/network/secret-file.ts'
import { askSecret, readPipedSecret } from '../support/input/read-secret.ts'
import { restrictOptions } from '../support/options/action-options.ts'
import { type Actions, addActions, printDone } from '../support/options/actions.ts'
import { type ClientOptions } from '../support/options/client-options.ts'
import { outputOf, printJson, printTable, printValue } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

interface UserOptions extends ClientOptions {
  readonly newPasswordFile?: string
  /** False for `--no-password`. */
  readonly password?: boolean
}

const actions: Actions<UserOptions> = {
  add: {
    takes: 'NAME',
    summary: 'add a user without permissions',
    prepare: async ([name], options) => {
      const password = await readNewPassword(options)
      return async db => {
        await db.auth.addUser(name!, password)
        printDone(options, { user: name! }, `user ${name} added`)
      }
    }
  },
  delete: {
    takes: 'NAME',
    summary: 'delete a user and its tokens',
    prepare:
      ([name], options) =>
      async db => {
        await db.auth.deleteUser(name!)
        printDone(options, { user: name! }, `user ${name} deleted`)
      }
  },
  get: {
    takes: 'NAME',
    summary: 'show a user and its roles',
    prepare:
      ([name], options) =>
      async db => {
        const found = await db.auth.user(name!)
        if (found === null) throw new CommandError(exitCode.notFound, `user ${name} not found`)
        await printUsers([found], options)
      }
  },
  list: {
    takes: '',
    summary: 'list all users',
    prepare: (_, options) => async db => printUsers(await db.auth.users(), options)
  },
  passwd: {
    takes: 'NAME',
    summary: 'set the password of a user and invalidate its logins',
    prepare: async ([name], options) => {
      const password = await readNewPassword(options)
      return async db => {
        await db.auth.setPassword(name!, password)
        printDone(options, { user: name! }, `password of ${name} changed`)
      }
    }
  },
  'grant-role': {
    takes: 'NAME ROLE',
    summary: 'grant a role to a user',
    prepare:
      ([name, role], options) =>
      async db => {
        await db.auth.grantRole(name!, role!)
        printDone(options, { user: name!, role: role! }, `role ${role} granted to ${name}`)
      }
  },
  'revoke-role': {
    takes: 'NAME ROLE',
    summary: 'revoke a role of a user',
    prepare:
      ([name, role], options) =>
      async db => {
        await db.auth.revokeRole(name!, role!)
        printDone(options, { user: name!, role: role! }, `role ${role} revoked from ${name}`)
      }
  }
}

export function user(command: Command): void {
  command
    .option('--new-password-file <file>', 'add, passwd: file with the new password (default: ask for it)')
    .option(
      '--no-password',
      'add, passwd: set no password, so that the user logs in with tokens or a client certificate'
    )
  restrictOptions(command, ['--new-password-file', '--no-password'], { usedBy: ['add', 'passwd'] })
  addActions(command, actions)
}

async function readNewPassword({ newPasswordFile, password }: UserOptions): Promise<string | null> {
  if (password === false) return null
  const source = 'the new password'
  if (newPasswordFile !== undefined)
    return checkNewPassword(source, readLoginFile('password', '--new-password-file', newPasswordFile))
  if (!process.stdin.isTTY) return checkNewPassword(source, await readPipedSecret())
  const first = await askSecret('new password: ')
  if ((await askSecret('the same again: ')) === first) return checkNewPassword(source, first)
  throw new UsageError('the two passwords differ')
}

async function printUsers(users: readonly UserInfo[], options: UserOptions): Promise<void> {
  const output = outputOf(options)
  if (output === 'json') for (const each of users) printJson(each)
  else if (output === 'value') for (const { name } of users) printValue(name)
  else {
    const rows = users.map(({ name, hasPassword, roles }) => [name, hasPassword ? 'yes' : 'no', roles.join(', ')])
    await printTable(['user', 'password', 'roles'], rows)
  }
}
