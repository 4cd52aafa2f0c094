// Readers of the past pass the effects of a large command in turns whose length does not depend on its size.
import { Packr } from 'msgpackr'
import { t } from 'tap'
import type { ChangesPage } from '../../../../lib/state/kv/history/changes.ts'
import { declaration, definitionOf } from '../../../helpers/machine/index-requests.ts'
import { increment, promised, put } from '../harness.ts'
import { IndexHarness, putJson, rangeOf, txn } from './index-harness.ts'
import { measureWork, type Work } from './work-meter.ts'

const tags = Array.from({ length: 250 }, (_, at) => at)
const record = (key: string) => putJson(key, { tags })

/** The last record deletes the records with their entries, between commands with the other kinds of effects. */
async function withDeletion(records: number, isOnDisk: boolean): Promise<IndexHarness> {
  const harness = await IndexHarness.create(t)
  const keys = Array.from({ length: records }, (_, at) => `r/${at}`)
  await harness.run(declaration(definitionOf('r/', ['tags.[]']), 'r/'), ...keys.map(record))
  const deletion = txn([{ op: 'deleteRange', ...rangeOf('r/') }, put('z', 'old')])
  const results = await harness.run(increment('n'), put('n', '', { ifRevision: 1 }), deletion, put('z', 'new'))
  t.strictSame(results, ['ok', 'CONDITION_FAILED', 'ok', 'ok'])
  if (isOnDisk) await harness.restart()
  return harness
}

/** Also counts each ten bytes that are decoded as a unit. */
function measureRead(read: (add: () => void) => Promise<unknown>): Promise<Work> {
  return measureWork(async add => {
    const unpack = Reflect.get(Packr.prototype, 'unpack')
    Packr.prototype.unpack = function (bytes) {
      add(bytes.length / 10)
      return unpack.call(this, bytes)
    }
    await read(add).finally(() => Object.assign(Packr.prototype, { unpack }))
  })
}

for (const isOnDisk of [false, true]) {
  t.test(`with the effects ${isOnDisk ? 'on disk' : 'in memory'}`, async t => {
    const turns = async (records: number): Promise<number[]> => {
      const harness = await withDeletion(records, isOnDisk)
      const { revision, state } = harness
      const scan = await measureRead(async add => {
        const wants = (): boolean => {
          add()
          return true
        }
        const query = { after: revision - 3, upTo: revision, wants, previous: false, previousBytesMax: 0 }
        const cursor = state.machine.changes(query)
        const changes: number[] = []
        for (let isLast = false; !isLast; ) {
          const page = await promised<ChangesPage>(done => cursor.next(1_000_000, done))
          changes.push(...page.each.map(each => each.changes.length))
          isLast = page.last
        }
        t.strictSame(changes, [1, records + 1, 1])
      })
      await harness.restart()
      const get = await measureRead(async () => t.match(await harness.state.get('z', revision - 1), { value: 'old' }))
      return [scan.longestTurn, get.longestTurn]
    }
    const [few, many] = [await turns(16), await turns(160)]
    t.ok(many[0]! <= 2 * few[0]!, `a scan of changes takes turns of ${few[0]} and ${many[0]} units`)
    t.ok(many[1]! <= 2 * few[1]!, `a get takes turns of ${few[1]} and ${many[1]} units`)
  })
}

t.test('readers that search different long lists at the same time each find their value', async t => {
  const harness = await IndexHarness.create(t)
  const keys = Array.from({ length: 1_000 }, (_, at) => String(at).padStart(100, '0'))
  for (const value of ['a', 'b', 'c']) await harness.run(txn(keys.map(key => put(key, value))))
  await harness.restart()
  const { revision, state } = harness
  const readBoth = async (): Promise<void> => {
    const entries = await Promise.all([2, 1].map(back => state.get(keys.at(-1)!, revision - back)))
    t.match(entries, [{ value: 'a' }, { value: 'b' }])
  }
  await measureWork(readBoth)
})
