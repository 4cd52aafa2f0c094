// What the tests of the tree share: a tree in a temporary directory, and a naive model beside it.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { crc32 } from 'node:zlib'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { FileTableDirectory } from '../../../lib/storage/files/file-table-directory.ts'
import { RowBatch } from '../../../lib/storage/lsm/batch.ts'
import { StepRunner } from '../../../lib/storage/lsm/step-runner.ts'
import type { TableDirectory } from '../../../lib/storage/lsm/table-directory.ts'
import type { KeySpan } from '../../../lib/storage/lsm/table-writer.ts'
import { Tree, type TreeView } from '../../../lib/storage/lsm/tree.ts'

export interface Harness {
  readonly path: string
  tree: Tree
  readonly model: Map<string, string>
  /** Null deletes a key. */
  write(rows: Iterable<readonly [string, string | null]>, synced?: boolean): Promise<void>
  reopen(): Promise<void>
  end(): Promise<void>
}

/** The directory with some of its operations replaced. */
export function withOperations(directory: TableDirectory, replaced: Partial<TableDirectory>): TableDirectory {
  return {
    names: () => directory.names(),
    create: name => directory.create(name),
    open: name => directory.open(name),
    remove: name => directory.remove(name),
    rename: (from, to) => directory.rename(from, to),
    sync: () => directory.sync(),
    ...replaced
  }
}

/** `wrap` may change what the tree sees of its directory. `storedOnce`: as in `TreeParts`. */
export function createHarness(
  wrap: (directory: TableDirectory) => TableDirectory = directory => directory,
  storedOnce: KeySpan | null = null
): Harness {
  const path = mkdtempSync(join(tmpdir(), 'stretto-lsm-'))
  const env = realEnv()
  const open = (): Tree => {
    const directory = wrap(new FileTableDirectory(path))
    return new Tree({ directory, runner: new StepRunner(directory, env.defer), env, storedOnce })
  }
  const harness: Harness = {
    path,
    tree: open(),
    model: new Map(),
    async write(rows, synced = true) {
      const batch = new RowBatch()
      const changes = [...rows]
      for (const [key, value] of changes) {
        if (value === null) batch.del(Buffer.from(key))
        else batch.put(Buffer.from(key), Buffer.from(value))
      }
      await toPromise(done => harness.tree.write(batch, synced, done))
      for (const [key, value] of changes) {
        if (value === null) harness.model.delete(key)
        else harness.model.set(key, value)
      }
    },
    async reopen() {
      await toPromise(done => harness.tree.close(done))
      harness.tree = open()
    },
    async end() {
      await toPromise(done => harness.tree.close(done))
      rmSync(path, { recursive: true, force: true })
    }
  }
  return harness
}

export interface Range {
  readonly from?: string | undefined
  readonly to?: string | undefined
  readonly reverse?: boolean
}

export function read(view: TreeView, { from, to, reverse = false }: Range = {}): [string, string][] {
  const bound = (key: string | undefined): Buffer | null => (key === undefined ? null : Buffer.from(key))
  const cursor = view.cursor({ from: bound(from), to: bound(to) }, reverse)
  const rows: [string, string][] = []
  while (cursor.next()) rows.push([cursor.key.toString(), cursor.value.toString()])
  return rows
}

export function expected(
  model: ReadonlyMap<string, string>,
  { from = '', to, reverse = false }: Range = {}
): [string, string][] {
  const rows = [...model].filter(([key]) => key >= from && (to === undefined || key < to))
  rows.sort(([a], [b]) => (a < b ? -1 : 1))
  return reverse ? rows.toReversed() : rows
}

/** What the tree holds now, as a `digest`, without a text for each row. */
export function contentOf(tree: Tree): string {
  const view = tree.view()
  const cursor = view.cursor({ from: null, to: null }, false)
  let count = 0
  let checksum = 0
  for (; cursor.next(); count++) checksum = withRow(checksum, cursor.key, cursor.value)
  view.close()
  return `${count} rows, ${checksum}`
}

/** Many rows as a short text, since a comparison of the rows themselves takes long: their number and a checksum. */
export function digest(rows: readonly [string, string][]): string {
  return `${rows.length} rows, ${rows.reduce((sum, [key, value]) => withRow(sum, key, value), 0)}`
}

/** The length tells where the key ends. */
function withRow(checksum: number, key: string | Uint8Array, value: string | Uint8Array): number {
  return crc32(value, crc32(key, (checksum ^ Buffer.byteLength(key)) >>> 0))
}
