// The button that saves all records of the table's result as CSV.
import { useEffect, useMemo, useState } from 'preact/hooks'
import { errorText } from '../../base/usage-error.ts'
import { decodeText } from '../../client/encoding.ts'
import type { AdminQuery } from '../../collection/admin/admin-query.ts'
import type { AdminStore } from '../../collection/admin/index-admin.ts'
import { namespaceOfPrefix } from '../../export/columns.ts'
import { CsvWriter } from '../../export/row-writer.ts'
import { type TableRecord, tableRecordOf } from '../../export/table-record.ts'
import { Fault } from '../elements/components.tsx'
import { countText } from '../elements/format.ts'
import { saveFile } from '../elements/save-file.ts'
import { readAllRecords } from './record-page.ts'
import type { TableSelection } from './selection.ts'

interface CsvDownloadProps {
  readonly db: AdminStore
  readonly query: AdminQuery
  readonly selection: TableSelection
}

/** The page holds the whole result in memory, and a tab that runs out of it ends without a message. */
const resultBytesMax = 200_000_000

export function CsvDownload({ db, query, selection }: CsvDownloadProps) {
  const [recordsRead, setRecordsRead] = useState<number | null>(null)
  const [fault, setFault] = useState<string | null>(null)
  const leaving = useMemo(() => new AbortController(), [])
  useEffect(() => () => leaving.abort(), [])
  const download = async (): Promise<void> => {
    setFault(null)
    setRecordsRead(0)
    try {
      const content = await readCsv({ db, query, selection }, setRecordsRead, leaving.signal)
      const words = decodeText(query.namespace).match(/[\p{L}\p{N}]+/gu) ?? ['records']
      saveFile(`${words.join('-')}.csv`, content)
    } catch (error) {
      setFault(errorText(error))
    }
    setRecordsRead(null)
  }
  return (
    <>
      <button type="button" class="plain" disabled={recordsRead !== null} onClick={() => void download()}>
        {recordsRead === null ? 'Download CSV' : `${countText(recordsRead, 'record')} read …`}
      </button>
      <Fault text={fault} />
    </>
  )
}

async function readCsv(
  { db, query, selection }: CsvDownloadProps,
  showCount: (count: number) => void,
  signal: AbortSignal
): Promise<Blob> {
  const namespace = namespaceOfPrefix(decodeText(query.namespace))
  const writer = new CsvWriter(false)
  const records: TableRecord[] = []
  let bytes = 0
  for await (const { key, value } of readAllRecords(db, query, selection)) {
    signal.throwIfAborted()
    bytes += value.length
    if (bytes > resultBytesMax) throw new Error('The result has more than 200 MB: use stretto export --format csv.')
    const record = tableRecordOf(namespace, key, value)
    writer.survey(record)
    if (records.push(record) % 1_000 === 0) showCount(records.length)
  }
  // Excel reads a file as UTF-8 only if it begins with a byte order mark.
  return new Blob(['\ufeff', writer.header(), ...records.map(record => writer.row(record))], { type: 'text/csv' })
}
