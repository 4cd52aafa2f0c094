// One row of a table: its value, which an administrator can edit or delete, and its history.
import { inspectMachine } from '../../machine/administration.ts'
import type { TableChange } from '../../machine/changes.ts'
import type { RowKey } from '../../machine/definition.ts'
import { findListedRow } from '../../machine/row-lookup.ts'
import { formatTaggedJson, parseTaggedJson, withStoredParts } from '../../machine/tagged-json.ts'
import { useAction } from '../elements/action.tsx'
import { Button, Fault, LoadNotice } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import { useDraft } from '../keys/unsaved-edit.ts'
import { askAndCorrect } from './confirmed-correction.ts'
import { RowHistory, type RowProps } from './run-views.tsx'
import { rowName } from './value-text.ts'

export function RowView({ channel, name, json }: Pick<RowProps, 'channel'> & Record<'name' | 'json', string>) {
  const load = async (): Promise<TableChange> => {
    const key = parseTaggedJson('the key', json) as RowKey
    const row = await findListedRow(key, page =>
      inspectMachine(channel, 'rows', { name, prefix: [key].flat(), ...page })
    )
    return { table: name, key, value: row?.value }
  }
  const { data: row, error } = usePolling(load, 2_000, [])
  return (
    <>
      <LoadNotice data={row} error={error} />
      {row !== null && <RowEditor channel={channel} row={row} />}
      {row !== null && <RowHistory channel={channel} row={row} />}
    </>
  )
}

function RowEditor({ channel, row }: RowProps) {
  const name = rowName(row)
  const [draft, setDraft] = useDraft(name)
  const { act, isBusy } = useAction()
  if (draft === null && row.value === undefined) return <p class="quiet">The row {name} does not exist.</p>
  const { text, base } = draft ?? { text: formatTaggedJson(row.value, 2), base: row.value }
  const correct = async (verb: 'Save' | 'Delete'): Promise<void> => {
    const value = verb === 'Save' ? withStoredParts(parseTaggedJson('the value', text), base) : undefined
    await askAndCorrect(channel, 'correct', `${verb} this row?`, [{ ...row, previous: base, value }])
    setDraft(null)
  }
  const verb = draft === null ? 'Delete' : 'Save'
  const isOutdated = formatTaggedJson(base) !== formatTaggedJson(row.value)
  return (
    <>
      <textarea
        aria-label="Value"
        spellcheck={false}
        rows={Math.min(12, text.split('\n').length + 1)}
        value={text}
        readOnly={isBusy}
        onInput={({ currentTarget }) => setDraft({ text: currentTarget.value, base })}
      />
      <Fault
        text={isOutdated ? 'The row has changed since you started editing it. Discard the edit to see it.' : null}
      />
      <div class="actions">
        {draft !== null && <Button text="Discard" disabled={isBusy} click={() => setDraft(null)} />}
        <Button text={verb} disabled={isBusy} click={() => act(`${verb} ${name}`, () => correct(verb))} />
      </div>
    </>
  )
}
