// The button that saves all records of the table's result as CSV.

import { useState } from 'preact/hooks'
import { decodeText } from '../../client/values/encoding.ts'
import { namespaceOfPrefix } from '../../export/columns.ts'
import { CsvWriter } from '../../export/row-writer.ts'
import { type TableRecord, tableRecordOf } from '../../export/table-record.ts'
import { useAction } from '../elements/action.tsx'
import { Button, Warnings } from '../elements/components.tsx'
import { countText } from '../elements/format.ts'
import { saveFile } from '../elements/save-file.ts'
import type { RecordSource } from './record-source.ts'

interface CsvDownloadProps {
  readonly source: RecordSource
  readonly reverse: boolean
}

/** The page holds the whole result in memory, and a tab that runs out of it ends without a message. */
const resultBytesMax = 200_000_000

export function CsvDownload({ source, reverse }: CsvDownloadProps) {
  const [recordsRead, setRecordsRead] = useState(0)
  const { act, isBusy, left } = useAction(() => setRecordsRead(0))
  const [warnings, setWarnings] = useState<readonly string[]>([])
  const download = async (): Promise<void> => {
    const writer = new CsvWriter(false)
    const content = await readCsv({ source, reverse }, writer, setRecordsRead, left)
    const words = decodeText(source.namespace).match(/[\p{L}\p{N}]+/gu) ?? ['records']
    saveFile(`${words.join('-')}.csv`, content, left)
    setWarnings(writer.warnings())
  }
  const text = isBusy ? `${countText(recordsRead, 'record')} read …` : 'Download CSV'
  return (
    <>
      <Button text={text} disabled={isBusy} click={() => act('Download CSV', download)} />
      <Warnings texts={warnings} />
    </>
  )
}

async function readCsv(
  { source, reverse }: CsvDownloadProps,
  writer: CsvWriter,
  showCount: (count: number) => void,
  signal: AbortSignal
): Promise<Blob> {
  const namespace = namespaceOfPrefix(decodeText(source.namespace))
  const records: TableRecord[] = []
  let bytes = 0
  for await (const { key, value } of source.readAll(reverse)) {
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
