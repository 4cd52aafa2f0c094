// One page of the rows or tasks of a name. The cursor is a part of the address, so that the back button keeps it.
import type { ComponentChildren } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { shorten } from '../../base/errors/message-text.ts'
import type { ListingPage, ListingRequest } from '../../machine/administration.ts'
import type { RowKey } from '../../machine/definition.ts'
import { formatTaggedJson } from '../../machine/tagged-json.ts'
import { Button, Dialog, LoadNotice, Table } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import { machineValueText } from './value-text.ts'

const itemsPerPage = 20
const columnsMax = 30
const cellLengthMax = 60
/** Its cells wrap, because the cause of an error often stands at its end. */
export const errorColumn = 'Last error'

export function machineAddress(terms: Readonly<Record<string, string>>): string {
  return `#/machine?${new URLSearchParams(terms).toString()}`
}

export function rowAddress(table: string, key: RowKey): string {
  return machineAddress({ kind: 'table', name: table, key: formatTaggedJson(key) })
}

interface ListingProps<Item> {
  /** The terms of the current address. */
  readonly terms: Readonly<Record<string, string>>
  readonly load: (position: Omit<ListingRequest, 'name'>) => Promise<ListingPage<Item>>
  readonly cellsOf: (item: Item) => ReadonlyMap<string, string>
  /** Called only after a successful load. */
  readonly caption?: () => ComponentChildren
}

export function Listing<Item extends { readonly key: RowKey }>({ terms, load, cellsOf, caption }: ListingProps<Item>) {
  const { after, ...firstPage } = terms
  const { data: page, error } = usePolling(() => load({ after, limit: itemsPerPage }), 2_000, [])
  if (page === null || error !== null) return <LoadNotice data={page} error={error} />
  const hrefOf = ({ key }: Item) => (terms['kind'] === 'table' ? rowAddress(terms['name']!, key) : null)
  const rows = page.items.map(item => ({ key: machineValueText(item.key), cells: cellsOf(item), href: hrefOf(item) }))
  const link = (text: string, target: typeof terms): ComponentChildren => (
    <a class="button plain" href={machineAddress(target)}>
      {text}
    </a>
  )
  return (
    <>
      {caption?.()}
      {rows.length > 0 ? <Rows rows={rows} /> : <p class="quiet">There are {after ? 'no more' : 'none'}.</p>}
      <div class="actions">
        {after !== undefined && link('First page', firstPage)}
        {page.cursor !== null && link('Next page', { ...terms, after: page.cursor })}
      </div>
    </>
  )
}

interface Row {
  readonly key: string
  readonly cells: ReadonlyMap<string, string>
  /** The row of a table has its own page, and a task opens in a dialog. */
  readonly href: string | null
}

function Rows({ rows }: { readonly rows: readonly Row[] }) {
  const [opened, setOpened] = useState<Row | null>(null)
  // Each attempt can move a task to another page. The dialog then keeps what it has last seen.
  useEffect(() => setOpened(last => rows.find(({ key }) => key === last?.key) ?? last), [rows])
  const open = (row: Row): unknown => (row.href === null ? setOpened(row) : (location.hash = row.href))
  const fields = [...new Set(rows.flatMap(({ cells }) => [...cells.keys()]))]
  const columns = fields.slice(0, columnsMax)
  return (
    <>
      {fields.length > columnsMax && <p class="quiet">Open a row to see its further fields.</p>}
      <div class="records">
        <Table columns={['(key)', ...columns]}>
          {rows.map(row => (
            <tr key={row.key}>
              <td>
                <button type="button" class="link" onClick={() => open(row)}>
                  {shorten(row.key, cellLengthMax)}
                </button>
              </td>
              {columns.map(column => (
                <td key={column} class={column === errorColumn ? 'error' : undefined}>
                  {shorten(row.cells.get(column) ?? '', column === errorColumn ? 1_000 : cellLengthMax)}
                </td>
              ))}
            </tr>
          ))}
        </Table>
      </div>
      {opened !== null && <WholeRow row={opened} close={() => setOpened(null)} />}
    </>
  )
}

function WholeRow({ row, close }: { readonly row: Row; readonly close: () => void }) {
  return (
    <Dialog title={row.key} close={close}>
      {Array.from(row.cells, ([field, text]) => (
        <p key={field}>
          <span class="quiet">{field}</span> <code>{text}</code>
        </p>
      ))}
      <div class="actions">
        <Button text="Close" click={close} />
      </div>
    </Dialog>
  )
}
