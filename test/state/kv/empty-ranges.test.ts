// Readers skip ranges whose keys are all deleted, once one of them has passed such a range.
import fc from 'fast-check'
import { t } from 'tap'
import { unpack } from '../../../lib/protocol/msgpack.ts'
import { writeEntry } from '../../../lib/state/kv/table/entry-row.ts'
import { StateTable } from '../../../lib/state/kv/table/state-table.ts'
import type { ScanPage, Source } from '../../../lib/state/state-machine.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import { EmptyRanges } from '../../../lib/storage/rows/empty-ranges.ts'
import { stateLimits } from '../../../lib/storage/rows/limits.ts'
import type { CursorRange } from '../../../lib/storage/rows/merging-cursor.ts'
import { entryKey } from '../../../lib/storage/rows/row-format.ts'
import { RowStore } from '../../../lib/storage/rows/row-store.ts'
import { bytes, del, env, Harness, promised, put, Records, temporaryDirectory, text } from './harness.ts'

const smallLimits = { ...stateLimits, passedPerLook: 1, createdKeysKept: 3 }

function storeIn(path: string, limits = stateLimits): RowStore {
  return new RowStore({
    env,
    directory: () => new FileTableDirectory(path),
    runner: directory => new StepRunner(directory, next => env.defer(next)),
    limits
  })
}

void t.test('empty ranges are those that a model has, at every revision of a reader', async () => {
  const key = fc.nat(9).map(String)
  const step = fc.oneof(
    fc.record({ created: key }),
    fc.record({ from: key, to: key, behind: fc.nat(4) }),
    fc.record({ deleted: key })
  )
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), steps => {
      const ranges = new EmptyRanges({ ...stateLimits, createdKeysKept: 3 })
      /** The keys that exist at each revision. */
      const states: ReadonlySet<string>[] = [new Set()]
      const isEmpty = (from: string, to: string, revision: number): boolean =>
        ![...states[revision]!].some(each => each >= from && each < to)
      for (const each of steps) {
        const now = new Set(states.at(-1))
        const revision = states.length
        if ('created' in each && !now.has(each.created)) {
          states.push(now.add(each.created))
          ranges.created(each.created, revision)
        } else if ('deleted' in each && now.delete(each.deleted)) states.push(now)
        else if ('behind' in each) {
          const at = Math.max(0, revision - 1 - each.behind)
          if (isEmpty(each.from, each.to, at)) ranges.add(each.from, each.to, at)
        }
        for (let at = 0; at < states.length; at++) {
          for (let name = 0; name < 10; name++) {
            const found = ranges.find(String(name), at)
            if (found !== undefined && !(found.from <= String(name) && String(name) < found.to)) return false
            if (found !== undefined && !isEmpty(found.from, found.to, at)) return false
          }
        }
      }
      return true
    }),
    { numRuns: 2_000 }
  )
})

void t.test('the first entry costs the same after many deletions as after none', async t => {
  const directory = temporaryDirectory()
  t.teardown(directory.remove)
  const store = storeIn(directory.path)
  await promised(done => store.open(done))
  const table = new StateTable(store, 0)
  const name = (at: number): string => `job/${String(at).padStart(6, '0')}`
  const write = (key: string, value: string | null): void => {
    table.revision++
    const version = table.write(key, table.get(key), table.revision, 0)
    if (value !== null) version.setValue(bytes(value), 0, value.length)
  }
  /** Rows and keys that a reader of the first entry looks at. */
  const stepsToFirst = (range: Partial<CursorRange>): readonly [steps: number, key: string | undefined] => {
    const view = table.openView()
    const cursor = table.cursor(view, {
      from: bytes('job/'),
      to: bytes('job0'),
      reverse: false,
      keysOnly: true,
      ...range
    })
    let steps = 0
    let found: ReturnType<typeof cursor.nextOrPassed>
    do {
      steps++
      found = cursor.nextOrPassed()
    } while (found === undefined)
    cursor.close()
    table.closeView(view)
    return [steps, found?.key]
  }
  const count = 20_000
  const onDisk = new RowBatch()
  for (let at = 0; at < count; at++) {
    write(name(at), 'job')
    // Half of them are also on disk.
    if (at % 2 === 0) onDisk.put(entryKey(name(at)), writeEntry(entryKey(name(at)), table.find(name(at))!))
  }
  await promised(done => store.write(onDisk, true, done))
  for (let at = 1; at < count - 1; at++) write(name(at), null)
  const ahead = { from: bytes(name(1)) }
  const behind = { to: bytes(name(count - 1)), reverse: true }
  t.ok(stepsToFirst(ahead)[0] > count - 2, 'one reader passes all deleted keys')
  for (const [range, key] of [
    [ahead, name(count - 1)],
    [behind, name(0)],
    [{ ...behind, from: bytes(name(1)) }, undefined]
  ] as const) {
    const [steps, found] = stepsToFirst(range)
    t.equal(found, key)
    t.ok(steps < 300, `${steps} steps`)
  }

  // A queue at work: some jobs come and others are done, also urgent ones at the head.
  write(name(0), null)
  let most = 0
  for (let at = count; at < count + 2_000; at++) {
    write(name(at), 'job')
    const urgent = name(at % 7 === 0 ? 10 * (at - count) : at)
    if (at % 7 === 0) write(urgent, 'urgent')
    const [steps, found] = stepsToFirst({})
    if (at % 7 === 0 && found !== urgent) t.fail(`${found} comes before ${urgent}`)
    write(found!, null)
    most = Math.max(most, steps)
  }
  t.ok(most < 1_000, `${most} steps`)
  await promised(done => store.close(done))
})

void t.test('scans that stay open during changes and flushes return what was there at their revision', async t => {
  const name = fc.nat(15).map(at => String.fromCharCode(97 + at))
  const step = fc.oneof(
    { weight: 4, arbitrary: fc.record({ put: name }) },
    { weight: 6, arbitrary: fc.record({ del: name }) },
    { weight: 1, arbitrary: fc.constant({ flush: true }) },
    { weight: 3, arbitrary: fc.record({ from: name, to: fc.option(name), reverse: fc.boolean(), limit: fc.nat(2) }) },
    { weight: 4, arbitrary: fc.record({ page: fc.nat(5) }) }
  )
  await fc.assert(
    fc.asyncProperty(fc.array(step, { maxLength: 80, size: 'max' }), async steps => {
      const directory = temporaryDirectory()
      const harness = await new Harness(directory.path, undefined, storeIn(directory.path, smallLimits)).open()
      const log = new Records()
      const model = new Map<string, string>()
      const scans: { readonly source: Source; readonly expected: string[]; readonly found: string[] }[] = []
      const read = async (number: number): Promise<void> => {
        const scan = scans[number % scans.length]!
        const { bytes, last } = await promised<ScanPage>(done => scan.source.page(1, done))
        const [, ...entries] = unpack(bytes) as [number, ...[Uint8Array][]]
        scan.found.push(...entries.map(([key]) => text(key)))
        if (!last) return
        scans.splice(number % scans.length, 1)
        t.same(scan.found, scan.expected)
      }
      for (const each of steps) {
        if ('put' in each) {
          await harness.apply(log.commands([put(each.put, 'value')]))
          model.set(each.put, 'value')
        } else if ('del' in each) {
          await harness.apply(log.commands([del(each.del)]))
          model.delete(each.del)
        } else if ('flush' in each) await harness.flush(log.last)
        else if ('page' in each) {
          if (scans.length > 0) await read(each.page)
        } else {
          const { from, to, reverse, limit } = each
          const inside = [...model.keys()].filter(key => key >= from && (to === null || key < to)).toSorted()
          const ordered = reverse ? inside.toReversed() : inside
          const source = harness.scan({ from: bytes(from), to: to === null ? null : bytes(to), reverse, limit })
          scans.push({ source, expected: limit === 0 ? ordered : ordered.slice(0, limit), found: [] })
        }
      }
      while (scans.length > 0) await read(0)
      await harness.close()
      directory.remove()
    }),
    { numRuns: 60 }
  )
})
