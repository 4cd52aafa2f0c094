// Shows records as a table, page by page.
import { shownKey } from '../../client/values/encoding.ts'
import { Button, LoadNotice, Table } from '../elements/components.tsx'
import { countText, visibleText } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { keyLabel, toPath } from '../keys/key-path.ts'
import { CsvDownload } from './csv-download.tsx'
import type { RecordPage, RecordSource } from './record-source.ts'
import { addressOf, changeSelection, type TableSelection } from './selection.ts'

export function ReverseCheckbox({ selection }: { readonly selection: TableSelection }) {
  const { reverse } = selection
  return (
    <label>
      <input type="checkbox" checked={reverse} onChange={() => changeSelection(selection, { reverse: !reverse })} />{' '}
      reversed
    </label>
  )
}

interface RecordPagesProps {
  readonly source: RecordSource
  readonly selection: TableSelection
}

export function RecordPages({ source, selection }: RecordPagesProps) {
  const { namespace, condition } = source
  const { data: page, error } = usePolling(() => source.readPage(selection), 5_000, [addressOf(selection)])
  // A count visits every entry, so the page does not wait for it, and it is repeated less often.
  const { data: counted } = usePolling(signal => source.count(signal), 60_000, [])
  if (page === null || error !== null) return <LoadNotice data={page} error={error} />
  const { keys, cursor, omitted, stringReading } = page
  const count = selection.cursor === null && cursor === null ? keys.length : counted
  return (
    <>
      <div class="tools result">
        <p class="quiet" role="status">
          {count === null ? `${countText(keys.length, 'record')} on this page` : countText(count, 'record')}
          {condition !== '' && ` with ${condition}`}
          {omitted > 0 && `; open a record to see ${countText(omitted, 'further field')}`}
        </p>
        {keys.length > 0 && <CsvDownload source={source} reverse={selection.reverse} />}
      </div>
      {stringReading !== null && (
        <p class="warn">
          Some records match as strings:{' '}
          <a href={addressOf({ ...selection, cursor: null, filter: stringReading.filter })}>{stringReading.text}</a>
        </p>
      )}
      {keys.length > 0 && <Rows {...page} namespace={namespace} />}
      <div class="actions">
        {selection.cursor !== null && <Button text="First page" click={() => changeSelection(selection, {})} />}
        {cursor !== null && <Button text="Next page" click={() => changeSelection(selection, { cursor })} />}
      </div>
    </>
  )
}

function Rows({ keys, columns, rows, namespace }: RecordPage & Pick<RecordSource, 'namespace'>) {
  return (
    <div class="records">
      <Table columns={['(key)', ...columns]}>
        {keys.map((key, row) => (
          <tr key={toPath(key)}>
            <td>
              <a href={`#/keys/at/${toPath(shownKey(key))}`}>
                {keyLabel(key.subarray(namespace.length)) || keyLabel(key)}
              </a>
            </td>
            {columns.map((name, column) => (
              <Cell key={name} text={rows[row]![column]!} />
            ))}
          </tr>
        ))}
      </Table>
    </div>
  )
}

/** Numbers and dates stay in one line. */
const unwrappedLengthMax = 24

function Cell({ text }: { readonly text: string }) {
  return <td>{text.length <= unwrappedLengthMax ? text : <span title={visibleText(text)}>{text}</span>}</td>
}
