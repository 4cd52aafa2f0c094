// Takes runs of rules back, for the command line and the console. An undo is a correction with swapped values.
import { hasCode } from '../base/errors/errors.ts'
import { inspectMachine } from './administration.ts'
import { type RuleBatch, readChangePage, type TableChange } from './changes.ts'
import { type MachineChannel, machineClient, sendQuery } from './client.ts'
import { rowFingerprintOf } from './corrections.ts'
import { formatTaggedJson } from './tagged-json.ts'

/** The changes that take a run back, with the position and the revision of that run. */
type RunUndo = Pick<RuleBatch, 'changes'> & Partial<Pick<RuleBatch, 'position' | 'revision'>>

/** Returns the run at a position with all its rows, of which the history of a row has only one. */
export async function readRun(channel: MachineChannel, position: string): Promise<RuleBatch> {
  const source = { send: sendQuery.bind(null, channel), watches: channel.watches }
  return (await readChangePage(source, { after: position, continuesAt: 0 })).batches[0] as RuleBatch
}

export function reversedChanges({ changes }: Pick<RuleBatch, 'changes'>): TableChange[] {
  return changes.map(each => ({ ...each, value: each.previous, previous: each.value }))
}

const signatureOf = ({ table, key, value, previous }: TableChange): string =>
  `${rowFingerprintOf(previous)} ${rowFingerprintOf(value)} ${formatTaggedJson([table, key])}`

/**
 * Returns the groups for each of whose changes an undo has made the same change after their run.
 *
 * Values alone cannot show that. After three transfers in a circle have been taken back, the rows are as the last of
 * them has left them, so a repeated command would take that one back a second time.
 * @param groups - What would take the runs back, the newest first.
 */
export async function findUndone(channel: MachineChannel, groups: readonly RunUndo[]): Promise<Set<RunUndo>> {
  const undone = new Set<RunUndo>()
  if ((await inspectMachine(channel, 'overview')).history === undefined) return undone
  const revisions = await readUndos(channel, groups.at(-1)!.position ?? 'oldest').catch((error: unknown) => {
    if (!hasCode(error, 'COMPACTED')) throw error
    return readUndos(channel, 'oldest')
  })
  if (revisions.size === 0) return undone
  for (const group of groups) {
    const matches = group.changes.map(change => revisions.get(signatureOf(change)) ?? [])
    if (!matches.every(each => (each.at(-1) ?? 0) > (group.revision ?? Infinity))) continue
    // One change of an undo has taken back only one run, although several may be equal.
    for (const each of matches) each.pop()
    undone.add(group)
  }
  return undone
}

/** Returns the revisions at which an undo has made each change, in their order. */
async function readUndos(channel: MachineChannel, after: string): Promise<Map<string, number[]>> {
  const revisions = new Map<string, number[]>()
  for await (const batch of machineClient(channel).changes({ after, follow: false })) {
    const { kind, rule, revision, changes } = batch as RuleBatch
    if (kind !== 'correction' || rule !== 'undo') continue
    for (const signature of changes.map(signatureOf))
      if (!revisions.get(signature)?.push(revision)) revisions.set(signature, [revision])
  }
  return revisions
}
