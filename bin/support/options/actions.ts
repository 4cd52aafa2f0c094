// Commands with a verb, such as `stretto user add NAME`: checks the arguments of the verb, and lists
// all verbs in the help.
import { Argument, type Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import type { Client } from '../../../lib/client/client.ts'
import { formatText, outputOf, printJson, printLine } from '../output/print.ts'
import { addClientOptions, type ClientOptions, useClient } from './client-options.ts'
import type { Login } from './login-options.ts'

/** What a verb does once the client is there. */
export type Work<Connection = Client<Uint8Array>> = (db: Connection, login: Login) => Promise<void>

export interface Action<Options extends ClientOptions, Connection = Client<Uint8Array>> {
  /** Names of the arguments, such as `NAME [END]`. A last one like `[KEY...]` may be repeated. */
  readonly takes: string
  readonly summary: string
  /**
   * Reads all that it needs before the client connects, so that the timeout does not run while a user types. It
   * resolves to null if it has done the whole work without a client.
   */
  readonly prepare: (names: readonly string[], options: Options) => Work<Connection> | Promise<Work<Connection> | null>
}

export type Actions<Options extends ClientOptions, Connection = Client<Uint8Array>> = Readonly<
  Record<string, Action<Options, Connection>>
>

/** @param verbDefault - The action of the command without arguments. */
export function addActions<Options extends ClientOptions>(
  command: Command,
  actions: Actions<Options>,
  verbDefault?: string
): void {
  addActionsWith(useClient, command, actions, verbDefault)
}

/** Like `addActions`, with the client that `use` opens and closes. */
export function addActionsWith<Options extends ClientOptions, Connection>(
  use: (options: ClientOptions, work: Work<Connection>) => Promise<void>,
  command: Command,
  actions: Actions<Options, Connection>,
  verbDefault?: string
): void {
  const name = command.name()
  const usages = Object.entries(actions).map(([verb, { takes, summary }]) => ({ usage: `${verb} ${takes}`, summary }))
  const width = Math.max(...usages.map(({ usage }) => usage.length)) + 2
  const action = new Argument(verbDefault === undefined ? '<action>' : '[action]', 'see below')
  command
    .addArgument(action.choices(Object.keys(actions)).default(verbDefault))
    .argument('[names...]', 'see below')
    .addHelpText('after', `\n${usages.map(({ usage, summary }) => `  ${usage.padEnd(width)}${summary}`).join('\n')}`)
  addClientOptions(command)
  command.action(async (verb: string, names: readonly string[], options: Options) => {
    const { takes, prepare } = actions[verb]!
    const taken = takes === '' ? [] : takes.split(' ')
    const least = taken.filter(each => !each.startsWith('[')).length
    const usage = `write 'stretto ${[name, verb, ...taken].join(' ')}'`
    if (names.length < least) throw new UsageError(`the argument ${taken[names.length]} is missing: ${usage}`)
    const unexpected = takes.endsWith('...]') ? undefined : names[taken.length]
    if (unexpected !== undefined) throw new UsageError(`unexpected argument '${formatText(unexpected)}': ${usage}`)
    const work = await prepare(names, options)
    if (work !== null) await use(options, work)
  })
}

/** Prints that a change was made: a sentence on a terminal, else the names that it concerned. */
export function printDone(options: ClientOptions, names: Readonly<Record<string, string>>, text: string): void {
  if (outputOf(options) === 'json') printJson(names)
  else printLine(text)
}
