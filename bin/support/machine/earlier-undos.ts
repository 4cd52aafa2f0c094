// Finds the runs that an earlier `undo` has taken back.
//
// Values alone cannot show that. After three transfers in a circle have been taken back, the rows are as the last of
// them has left them, so a repeated command would take that one back a second time.
import { hasCode } from '../../../lib/base/errors/errors.ts'
import { inspectMachine } from '../../../lib/machine/administration.ts'
import type { RuleBatch, TableChange } from '../../../lib/machine/changes.ts'
import { type MachineChannel, machineClient } from '../../../lib/machine/client.ts'
import { rowFingerprintOf } from '../../../lib/machine/corrections.ts'
import { type ChangeGroup, rowIdOf } from './correction-input.ts'

const signatureOf = (change: TableChange): string =>
  `${rowFingerprintOf(change.previous)} ${rowFingerprintOf(change.value)} ${rowIdOf(change)}`

/**
 * Returns the groups for each of whose changes an undo has made the same change after their run.
 * @param groups - What would take the runs back, the newest first.
 */
export async function findUndone(channel: MachineChannel, groups: readonly ChangeGroup[]): Promise<Set<ChangeGroup>> {
  const undone = new Set<ChangeGroup>()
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
