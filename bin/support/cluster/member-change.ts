// Shared by `members` and `plan`: the options and arguments of a membership change.
import type { Command } from 'commander'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { formatAddress, parseAddress } from '../../../lib/options/address.ts'
import type { ClientOptions } from '../options/client-options.ts'

export interface ChangeOptions extends ClientOptions {
  readonly learner?: boolean
  readonly address?: string
}

/** A validated membership change from the command line. */
export interface ParsedChange {
  readonly action: ChangeAction
  readonly id: string
  readonly address: string | undefined
  readonly learner: boolean
}

export const changeActions = ['add', 'remove', 'promote', 'replace'] as const
export type ChangeAction = (typeof changeActions)[number]

const usages: Readonly<Record<ChangeAction, string>> = {
  add: 'add ID ADDRESS [--learner]',
  remove: 'remove ID',
  promote: 'promote ID',
  replace: 'replace ID [--address ADDRESS]'
}

export function addChangeOptions(command: Command): void {
  command
    .option('--learner', 'add: keep the node a learner until it is promoted')
    .option('--address <address>', 'replace: accept only the node at this address')
}

export const changesHelp = `
  add ID ADDRESS    add a node started with --join; it becomes a voter once it has caught up
  remove ID         remove a member, running or not
  promote ID        make a learner that has caught up a voter
  replace ID        replace a member that lost its disk by the node with the same id, started with --join`

/** @throws UsageError */
export function readChange(
  command: string,
  action: ChangeAction,
  id: string | undefined,
  address: string | undefined,
  options: ChangeOptions
): ParsedChange {
  const wrong = (what: string): UsageError => new UsageError(`${what}: write 'stretto ${command} ${usages[action]}'`)
  if (id === undefined) throw wrong('the member id is missing')
  if (action === 'add' && address === undefined) throw wrong('the address is missing')
  if (action !== 'add' && address !== undefined) throw wrong(`unexpected argument '${address}'`)
  if (action !== 'add' && options.learner === true) throw wrong("--learner requires the action 'add'")
  if (action !== 'replace' && options.address !== undefined) throw wrong("--address requires the action 'replace'")
  const given = address ?? options.address
  return {
    action,
    id,
    address: given === undefined ? undefined : formatAddress(parseAddress(given)),
    learner: options.learner === true
  }
}
