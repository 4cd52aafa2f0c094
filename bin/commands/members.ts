// `stretto members ...`: lists the members of a cluster and changes them.
import { Argument, type Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatDuration } from '../../lib/base/text/duration-text.ts'
import type { Client, MemberStatus } from '../../lib/client/client.ts'
import { stuckText } from '../../lib/node/status.ts'
import {
  addChangeOptions,
  type ChangeAction,
  type ChangeOptions,
  changeActions,
  changesHelp,
  type ParsedChange,
  readChange
} from '../support/cluster/member-change.ts'
import { restrictOptions } from '../support/options/action-options.ts'
import { addClientOptions, useCluster } from '../support/options/client-options.ts'
import { counted, type Output, outputOf, printJson, printLine, printTable } from '../support/output/print.ts'

export function members(command: Command): void {
  command
    .addArgument(new Argument('[action]', 'see below').choices(['list', ...changeActions]).default('list'))
    .argument('[id]', 'id of the member')
    .argument('[address]', 'add: address of the new member, host:port')
  addChangeOptions(command)
  restrictOptions(command, ['--learner'], { usedBy: ['add'] })
  restrictOptions(command, ['--address'], { usedBy: ['replace'] })
  addClientOptions(command)
  command.addHelpText('after', `\n  list              list the members and their state (default)${changesHelp}`)
  command.action(runMembers)
}

async function runMembers(
  action: 'list' | ChangeAction,
  id: string | undefined,
  address: string | undefined,
  options: ChangeOptions
): Promise<void> {
  if (action === 'list') {
    if (id !== undefined) throw new UsageError(`unexpected argument '${id}': write 'stretto members list'`)
    await useCluster(options, async cluster => printMembers(await cluster.members(), outputOf(options)))
    return
  }
  const change = readChange('members', action, id, address, options)
  await useCluster(options, async cluster => {
    const all = await applyChange(cluster, change)
    if (outputOf(options) === 'json') await printMembers(all, 'json')
    else printLine(changeText(change, all))
  })
}

function applyChange(cluster: Client['cluster'], change: ParsedChange): Promise<MemberStatus[]> {
  const { action, id, address, learner } = change
  switch (action) {
    case 'add':
      return cluster.addMember(id, address!, { learner })
    case 'remove':
      return cluster.removeMember(id)
    case 'promote':
      return cluster.promote(id)
    case 'replace':
      return cluster.replaceMember(id, { address })
  }
}

export function changeText({ action, id }: ParsedChange, all: readonly MemberStatus[]): string {
  const voters = all.filter(({ role }) => role === 'voter').length
  const rest = `the cluster has ${counted(voters, 'voter')}`
  if (action === 'remove') return `removed ${id}; ${rest}`
  const role = all.findLast(member => member.id === id && member.role !== 'waiting')?.role ?? 'learner'
  return `${id} is a ${role}; ${rest}`
}

/** How an operator admits a node that asks to join. */
export function waitingText({ id, address }: MemberStatus, members: readonly MemberStatus[]): string {
  const waits = `${id} at ${address} is waiting`
  const admit = 'if the cluster has a peer secret, start it with --peer-secret-file; otherwise admit it with'
  return members.some(member => member.id === id)
    ? `${waits} with a new data directory: ${admit} 'stretto members replace ${id}'`
    : `${waits}, and has not proven that it belongs to the cluster: ${admit} 'stretto members add ${id} ${address}'`
}

/** Nodes that wait for admission are not members: they are printed on stderr. */
async function printMembers(all: readonly MemberStatus[], output: Output): Promise<void> {
  const inside = all.filter(({ role }) => role !== 'waiting')
  for (const waiting of all.filter(({ role }) => role === 'waiting')) {
    process.stderr.write(`${waitingText(waiting, inside)}\n`)
  }
  if (output === 'json') {
    for (const member of inside) printJson({ ...member, healthy: isHealthy(member) })
  } else if (output === 'value') {
    for (const { id } of inside) printLine(id)
  } else await printTable(['node', 'role', 'address', 'incarnation', 'state'], inside.map(memberRow))
}

const healthySilenceMsMax = 1_200

function isHealthy({ silentMs, stuckMs }: MemberStatus): boolean {
  return stuckMs === undefined && silentMs !== null && silentMs <= healthySilenceMsMax
}

/** The table row of a member. */
export function memberRow(member: MemberStatus): string[] {
  const { id, role, leader, address, incarnation } = member
  return [id, leader ? 'leader' : role, address, incarnation, stateOf(member)]
}

function stateOf(member: MemberStatus): string {
  const { silentMs, lacks, stuckMs } = member
  if (stuckMs !== undefined) return stuckText(stuckMs)
  if (silentMs === null) return 'no contact'
  if (!isHealthy(member)) return `no contact for ${formatDuration(silentMs)}`
  if (lacks === null || lacks === 0) return 'up to date'
  return `${lacks} records behind`
}
