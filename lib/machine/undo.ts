// Takes runs of rules back, for the command line and the console. An undo is a correction with swapped values.
import { hasCode } from '../base/errors/errors.ts'
import { inspectMachine } from './administration.ts'
import { type ChangePageRequest, type RuleBatch, readChangePage, type TableChange } from './changes.ts'
import { type MachineChannel, sendQuery } from './client.ts'
import { rowFingerprintOf } from './corrections.ts'
import { formatTaggedJson } from './tagged-json.ts'

/** The changes that take a run back, with the position and the revision of that run. */
type RunUndo = Pick<RuleBatch, 'changes'> & Partial<Pick<RuleBatch, 'position' | 'revision'>>

const sourceOf = (channel: MachineChannel) => ({ send: sendQuery.bind(null, channel), watches: channel.watches })

/** Returns the run at a position with all its rows, of which the history of a row has only one. */
export async function readRun(channel: MachineChannel, position: string): Promise<RuleBatch> {
  return (await readChangePage(sourceOf(channel), { after: position, continuesAt: 0 })).batches[0] as RuleBatch
}

export function reversedChanges({ changes }: Pick<RuleBatch, 'changes'>): TableChange[] {
  return changes.map(each => ({ ...each, value: each.previous, previous: each.value }))
}

const rowTextOf = ({ table, key }: TableChange): string => formatTaggedJson([table, key])
const signatureOf = (change: TableChange): string =>
  `${rowFingerprintOf(change.previous)} ${rowFingerprintOf(change.value)} ${rowTextOf(change)}`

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
  const { position, changes } = groups.at(-1)!
  const readLaterUndos = (row?: ChangePageRequest['row']): Promise<Map<string, number[]>> =>
    readUndos(channel, groups, position ?? 'oldest', row).catch((error: unknown) => {
      if (!hasCode(error, 'COMPACTED')) throw error
      return readUndos(channel, groups, 'oldest', row)
    })
  // A busy machine has millions of later runs. For a single run, the history of one row mostly settles the question.
  const [first] = groups.length === 1 && position !== undefined ? changes : []
  if (first !== undefined && (await readLaterUndos({ table: first.table, key: first.key })).size === 0) return undone
  const revisions = await readLaterUndos()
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

/**
 * Returns the revisions at which an undo has made each change of these groups, in their order. An undo belongs to the
 * newest run that it fits, so it does not count if a run outside the groups has made the same change since.
 */
async function readUndos(
  channel: MachineChannel,
  groups: readonly RunUndo[],
  after: string,
  row: ChangePageRequest['row']
) {
  const rows = new Set(groups.flatMap(({ changes }) => changes.map(rowTextOf)))
  const positions = new Set(groups.map(({ position }) => position))
  const otherRuns = new Map(groups.flatMap(({ changes }) => changes.map(change => [signatureOf(change), 0])))
  const revisions = new Map<string, number[]>()
  for (let page = { position: after, hasMore: true }; page.hasMore; ) {
    const { batches } = (page = await readChangePage(sourceOf(channel), { after: page.position, row }))
    for (const run of batches as RuleBatch[]) {
      const isUndo = run.kind === 'correction' && run.rule === 'undo'
      if (!isUndo && positions.has(run.position)) continue
      for (const change of isUndo ? run.changes : reversedChanges(run)) {
        const signature = rows.has(rowTextOf(change)) ? signatureOf(change) : ''
        const others = otherRuns.get(signature)
        if (others === undefined) continue
        if (!isUndo || others > 0) otherRuns.set(signature, isUndo ? others - 1 : others + 1)
        else if (!revisions.get(signature)?.push(run.revision)) revisions.set(signature, [run.revision])
      }
    }
  }
  return revisions
}
