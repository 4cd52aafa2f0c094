// The work for a record with an array follows the entries of that record.
import { t } from 'tap'
import { readIndexCheckPage } from '../../../../lib/protocol/kv/indexes/inspection.ts'
import { IndexRule } from '../../../../lib/state/kv/indexes/index-rule.ts'
import { JsonDocument, type JsonScalar } from '../../../../lib/state/kv/indexes/json-document.ts'
import { RowBatch } from '../../../../lib/storage/lsm/batch.ts'
import { entryKey } from '../../../../lib/storage/rows/row-format.ts'
import { declaration, definitionOf } from '../../../helpers/machine/index-requests.ts'
import { promised, text } from '../harness.ts'
import { IndexHarness, putJson } from './index-harness.ts'

const times = <T>(length: number, make: (at: number) => T): T[] => Array.from({ length }, (_, at) => make(at))

class CountingDocument extends JsonDocument {
  decodedValues = 0

  override scalar(at: number): JsonScalar {
    this.decodedValues++
    return super.scalar(at)
  }
}

t.test('a repeated element is decoded once, and gives the same entries as a single one', async t => {
  const rule = new IndexRule(definitionOf('', ['~tags.[]', '-title'], { unique: true }))
  const documentOf = (tags: string) => new CountingDocument(`{"title":"${'x'.repeat(600)}","tags":[${tags}]}`)
  const repeated = documentOf(times(1_000, () => '1,"a",1.0,"A",{},null').join())
  t.strictSame(rule.entriesOf('k', repeated), rule.entriesOf('k', documentOf('1,"a",null')))
  t.equal(repeated.decodedValues, 7)
})

const bySku = definitionOf('r/', ['skus.[]'])

async function withOrders(orders: number, lines: number): Promise<IndexHarness> {
  const harness = await IndexHarness.create(t)
  const skus = times(lines, at => at)
  await harness.run(declaration(bySku, 'r/'), ...times(orders, at => putJson(`r/${at}`, { skus })))
  return harness
}

/** Each part of a check does a fixed amount of work. */
async function checkInParts(harness: IndexHarness, between?: (part: number) => Promise<unknown>) {
  const findings: string[] = []
  let parts = 0
  let position: Uint8Array | null = null
  do {
    const page = readIndexCheckPage((await harness.state.ask({ op: 'indexCheck', id: 1, position }))[1])
    findings.push(...page.findings.map(({ kind, keys }) => `${kind} ${keys.map(text).join()}`))
    position = page.position
    await between?.(parts)
    parts++
  } while (position !== null)
  return { findings, parts }
}

t.test('the work of a check follows the entries, however many of them a record has', async t => {
  const short = await checkInParts(await withOrders(250, 10))
  const long = await checkInParts(await withOrders(10, 250))
  t.strictSame([short.findings, long.findings], [[], []])
  t.ok(long.parts <= short.parts, `${long.parts} parts for long arrays, and ${short.parts} for short ones`)
})

t.test('a check beside writes reports the stale entries, and no others', async t => {
  const harness = await withOrders(300, 3)
  const batch = new RowBatch()
  batch.del(entryKey('r/299'))
  await harness.restart(({ store }) => promised(done => store.write(batch, true, done)))
  const change = (part: number) => harness.run(putJson(`r/${part}`, { skus: [1, 7] }), putJson(`r/new${part}`, {}))
  t.strictSame(
    (await checkInParts(harness, change)).findings,
    times(3, () => 'stale r/299')
  )
})
