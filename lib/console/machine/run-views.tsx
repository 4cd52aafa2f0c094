// The runs of rules in the history: those that have changed one row, and one run with all its rows and its undo.
import { useMemo } from 'preact/hooks'
import type { RuleBatch, TableChange } from '../../machine/changes.ts'
import type { MachineChannel } from '../../machine/client.ts'
import { latestRunsReader } from '../../machine/row-lookup.ts'
import { findUndone, readRun, reversedChanges } from '../../machine/undo.ts'
import { useAction } from '../elements/action.tsx'
import { Button, LoadNotice } from '../elements/components.tsx'
import { countText, firstLines } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { askAndCorrect } from './confirmed-correction.ts'
import { machineAddress, rowAddress } from './listing.tsx'
import { changeVerb, differenceLines, rowName } from './value-text.ts'

const runsMax = 100
const rowsMax = 200

export interface RowProps {
  readonly channel: MachineChannel
  readonly row: TableChange
}

export function RowHistory({ channel, row: { table, key } }: RowProps) {
  const load = useMemo(() => latestRunsReader(channel, { table, key }, runsMax), [])
  const { data, error } = usePolling(load, 2_000, [])
  return (
    <>
      <h3>History</h3>
      <LoadNotice data={data} error={error} />
      <ul class="changes">
        {data?.runs.map(run =>
          changeItem(runText(run), machineAddress({ kind: 'run', name: run.position }), run.changes[0]!)
        )}
      </ul>
      {data?.runs.length === runsMax && <p class="quiet">Only the last {runsMax} changes are shown.</p>}
      {data !== null && <p class="quiet">The history begins at {data.since.toLocaleString()}.</p>}
    </>
  )
}

export function RunView({ channel, position }: Pick<RowProps, 'channel'> & { readonly position: string }) {
  const { data: run, error } = usePolling(() => readRun(channel, position), null, [])
  const { act, isBusy } = useAction()
  if (run === null) return <LoadNotice data={run} error={error} />
  const undo = async (): Promise<void> => {
    const changes = reversedChanges(run)
    if ((await findUndone(channel, [{ ...run, changes }])).size > 0)
      throw new Error(
        'Nothing was done, because an undo has already taken this run back. To change its rows, edit them.'
      )
    const tasks = run.hasTasks ? ' It has also changed timers or effects, which stay as they are.' : ''
    const question = `Take back ${countText(changes.length, 'row')} of this run?${tasks}`
    await askAndCorrect(channel, 'undo', question, changes, position)
  }
  return (
    <>
      <p>{runText(run)}</p>
      <ul class="changes">
        {run.changes.slice(0, rowsMax).map(each => changeItem(rowName(each), rowAddress(each.table, each.key), each))}
      </ul>
      {run.changes.length > rowsMax && <p class="warn">Only the first {rowsMax} rows are shown.</p>}
      <div class="actions">
        <Button text="Take this run back" disabled={isBusy} click={() => act(`Take back ${run.rule}`, undo)} />
      </div>
    </>
  )
}

function runText({ date, kind, rule, caller = {}, isPartial }: RuleBatch): string {
  const claims = Object.entries(caller).map(([name, value]) => `${name}=${value}`)
  const who = claims.length > 0 ? `for ${claims.join(' ')}` : 'without a caller'
  return `${date.toLocaleString()}: ${kind} ${rule}, ${who}${isPartial ? ', with other rows' : ''}`
}

function changeItem(text: string, href: string, change: TableChange) {
  return (
    <li key={href}>
      <a href={href}>{text}</a>
      <span class="badge">{changeVerb(change)}</span>
      <pre class="line">{firstLines(differenceLines(change.previous, change.value, 1_000), 50)}</pre>
    </li>
  )
}
