// Takes runs of rules back, for the command line and the console. An undo is a correction with swapped values.
import { hasCode } from '../base/errors/errors.ts'
import { inspectMachine } from './administration.ts'
import { type ChangePageRequest, type RuleBatch, readChangePage, type TableChange } from './changes.ts'
import { type MachineChannel, sendQuery } from './client.ts'
import { formatTaggedJson } from './tagged-json.ts'

/** The changes that take a run back, with the position of that run. */
type RunUndo = Pick<RuleBatch, 'changes'> & Partial<Pick<RuleBatch, 'position' | 'undoes'>>

const sourceOf = (channel: MachineChannel) => ({ send: sendQuery.bind(null, channel), watches: channel.watches })

/** Returns the run at a position with all its rows, of which the history of a row has only one. */
export async function readRun(channel: MachineChannel, position: string): Promise<RuleBatch> {
  return (await readChangePage(sourceOf(channel), { after: position, continuesAt: 0 })).batches[0] as RuleBatch
}

export function reversedChanges({ changes }: Pick<RuleBatch, 'changes'>): TableChange[] {
  return changes.map(each => ({ ...each, value: each.previous, previous: each.value }))
}

const rowOfRun = (position: string | undefined, { table, key }: TableChange): string =>
  formatTaggedJson([position, table, key])

/**
 * Returns the groups whose rows have all been taken back by an undo that names their run, and is not undone itself.
 *
 * Values cannot show that. After three transfers in a circle have been taken back, the rows are as the last of them has
 * left them, so a repeated command would take that one back a second time.
 * @param groups - What would take the runs back, the newest first.
 */
export async function findUndone(channel: MachineChannel, groups: readonly RunUndo[]): Promise<Set<RunUndo>> {
  if ((await inspectMachine(channel, 'overview')).history === undefined) return new Set()
  const { position = 'oldest', changes } = groups.at(-1)!
  const readLater = (row?: ChangePageRequest['row']): Promise<Set<string>> =>
    readUndoneRows(channel, groups, position, row).catch((error: unknown) => {
      if (!hasCode(error, 'COMPACTED')) throw error
      return readUndoneRows(channel, groups, 'oldest', row)
    })
  // A busy machine has millions of later runs. For a single run, the history of one row mostly settles the question.
  const [first] = groups.length === 1 ? changes : []
  if (first !== undefined && !(await readLater({ table: first.table, key: first.key })).has(rowOfRun(position, first)))
    return new Set()
  const rows = await readLater()
  const undone = new Set(groups.filter(group => group.changes.every(each => rows.has(rowOfRun(group.position, each)))))
  const skipped = new Set(Array.from(undone, ({ position }) => position))
  // A run and its undo cancel out, so to take back only the undo would put the run in force again.
  for (const group of groups) if (group.undoes !== undefined && skipped.has(group.undoes)) undone.add(group)
  return undone
}

/**
 * An undo also counts for the newer runs among the groups that have changed its row before it. The command has passed
 * them, because the row was already as wanted, so no undo names them.
 */
async function readUndoneRows(
  channel: MachineChannel,
  groups: readonly RunUndo[],
  after: string,
  row: ChangePageRequest['row']
): Promise<Set<string>> {
  const selected = new Set(groups.map(({ position }) => position))
  const undos: [ofUndo: string, ofRun: string][] = []
  const runsByRow = new Map<string, string[]>()
  const add = ({ position, undoes }: Pick<RuleBatch, 'position' | 'undoes'>, change: TableChange): void => {
    const id = rowOfRun(undefined, change)
    const runs = runsByRow.get(id) ?? []
    runsByRow.set(id, runs)
    if (undoes === undefined) return void runs.push(position)
    const at = runs.lastIndexOf(undoes)
    for (const run of at < 0 ? [undoes] : runs.splice(at))
      undos.push([rowOfRun(position, change), rowOfRun(run, change)])
  }
  for (const group of groups)
    if (group.position === after) for (const change of group.changes) add({ position: after }, change)
  for (let page = { position: after, hasMore: true }; page.hasMore; ) {
    const { batches } = (page = await readChangePage(sourceOf(channel), { after: page.position, row }))
    for (const run of batches as RuleBatch[])
      if (run.undoes !== undefined || selected.has(run.position)) for (const change of run.changes) add(run, change)
  }
  const rows = new Set<string>()
  for (const [ofUndo, ofRun] of undos.toReversed()) if (!rows.has(ofUndo)) rows.add(ofRun)
  return rows
}
