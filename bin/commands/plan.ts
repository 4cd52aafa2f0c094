// `stretto plan members ...`: previews a membership change without applying it.
import { Argument, type Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import type { Plan, PlannedChange } from '../../lib/client/client.ts'
import {
  addChangeOptions,
  type ChangeAction,
  type ChangeOptions,
  changeActions,
  changesHelp,
  type ParsedChange,
  readChange
} from '../support/cluster/member-change.ts'
import { addClientOptions, useCluster } from '../support/options/client-options.ts'
import { counted, printResult } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

export function plan(command: Command): void {
  command
    .addArgument(new Argument('<what>', 'what to change').choices(['members']))
    .addArgument(new Argument('[action]', 'see below').choices(changeActions))
    .argument('[id]', 'id of the member')
    .argument('[address]', 'add: address of the new member, host:port')
  addChangeOptions(command)
  addClientOptions(command)
  command.addHelpText('after', changesHelp)
  command.action(runPlan)
}

async function runPlan(
  _what: string,
  action: ChangeAction | undefined,
  id: string | undefined,
  address: string | undefined,
  options: ChangeOptions
): Promise<void> {
  if (action === undefined) {
    throw new UsageError(`the change is missing: write 'stretto plan members' and one of ${changeActions.join(', ')}`)
  }
  const change = readChange('plan members', action, id, address, options)
  await useCluster(options, async cluster => {
    const made = await cluster.plan(plannedOf(change))
    const json = { change: action, id: change.id, ...made }
    printResult(options, json, made.refused ?? made.toleratesAfter, planText(made))
    if (made.refused !== null) throw new CommandError(exitCode.failed, '')
  })
}

function plannedOf({ action, id, address, learner }: ParsedChange): PlannedChange {
  switch (action) {
    case 'add':
      return { add: id, address: address!, learner }
    case 'remove':
      return { remove: id }
    case 'promote':
      return { promote: id }
    case 'replace':
      return { replace: id, address }
  }
}

/** Formats a plan for a terminal: fault tolerance before and after, risks, and whether the cluster would accept it. */
export function planText(made: Plan): string {
  const { voters, votersAfter, tolerates, toleratesAfter, toleratesNow, toleratesNowAfter, refused, risks } = made
  const lines = [
    `now    ${votersText(voters)}; tolerates ${survival(tolerates, toleratesNow)}`,
    `after  ${votersText(votersAfter)}; tolerates ${survival(toleratesAfter, toleratesNowAfter)}`
  ]
  for (const risk of risks) lines.push(`risk   ${risk}`)
  lines.push(
    refused === null ? 'The cluster would accept this change.' : `The cluster would refuse this change: ${refused}.`
  )
  return lines.join('\n')
}

function votersText(ids: readonly string[]): string {
  return `${counted(ids.length, 'voter')}: ${ids.join(', ') || 'none'}`
}

function survival(all: number, present: number): string {
  const failures = counted(all, 'failure')
  return present === all ? failures : `${failures}, ${present} with the voters reachable now`
}
