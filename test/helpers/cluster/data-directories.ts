// Data directories for tests of the offline tools, written by a real node over several starts.
import { createHash } from 'node:crypto'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import type { Test } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { toPromise } from '../../../lib/base/process/to-promise.ts'
import { type Client, connect } from '../../../lib/client/client.ts'
import { type ServerOptions } from '../../../lib/options/options.ts'
import { createKvMachine } from '../../../lib/server/kv-server-machine.ts'
import { locateNode } from '../../../lib/server/locate-node.ts'
import { NodeServer } from '../../../lib/server/server.ts'
import { createStateDatabase } from '../../../lib/storage/files/compat/state-database.ts'
import { createStateFiles } from '../../../lib/storage/files/state-files.ts'
import { allRows, isFlushRow, revisionOfFlushRow } from '../../../lib/storage/rows/row-format.ts'
import { withPredecessor } from '../machine/old-state.ts'
import { rowsOf } from '../machine/state-rows.ts'
import { relativePath } from '../portable-paths.ts'
import { eventually } from '../time/real-time.ts'

export function directoryOf(t: Test): string {
  const directory = mkdtempSync(join(tmpdir(), 'stretto-test-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  return directory
}

/** A copy that a test may corrupt. */
export function copyOf(t: Test, directory: string): string {
  const copy = join(directoryOf(t), 'copy')
  cpSync(directory, copy, { recursive: true })
  return copy
}

export async function optionsFor(dataDir: string, id = 'n1'): Promise<ServerOptions> {
  const [port] = await freePorts(1)
  const address = `127.0.0.1:${port}`
  const flags = { id, listen: address, 'data-dir': dataDir, cluster: `${id}=${address}` }
  return locateNode({ flags, env: {}, directory: '/' })
}

const quiet = pino({ level: 'silent' })

/** Runs a single node: does `work`, waits until the state on disk contains it, and stops the node. */
export async function runNode(
  options: ServerOptions,
  work: (client: Client, server: NodeServer) => Promise<unknown>
): Promise<void> {
  const server = new NodeServer(options, quiet, directory => createKvMachine(directory, options))
  await server.start()
  const client = connect([options.advertise], { timeout: '20s' })
  try {
    if (!(await eventually(() => server.readiness().ready))) throw new Error(server.readiness().reasons.join('; '))
    await work(client, server)
    if (!(await eventually(() => server.runtime!.machine.unflushedBytes === 0)))
      throw new Error('the state is not flushed')
  } finally {
    await client.close()
    await server.stop()
  }
}

/** Fills a data directory over several starts, so that tables and log files of both databases have data. */
export async function filledDirectory(directory: string, starts = 3): Promise<ServerOptions> {
  const options = await optionsFor(directory)
  for (let start = 0; start < starts; start++) {
    await runNode(options, async client => {
      for (let round = 0; round < 10; round++) {
        const keys = Array.from({ length: 20 }, (_, number) => (start * 50 + round * 20 + number) % 300)
        await Promise.all(keys.map(key => client.put(`key/${key}`, `value ${start} ${'x'.repeat(200)}`)))
      }
    })
  }
  await removeUnusedTables(directory)
  return options
}

/** A node that stops during a merge leaves tables behind, whose corruption would change nothing. */
export async function removeUnusedTables(directory: string): Promise<void> {
  const state = createStateFiles(join(directory, 'state-1'))
  await toPromise(done => state.open(done))
  await toPromise(done => state.close(done))
}

/**
 * Brings the state of a node into the form in which older versions keep it, in a log file of LevelDB and a table for
 * each start before the last.
 */
export async function toOldState(directory: string, starts = 2): Promise<void> {
  const path = join(directory, 'state-1')
  const state = createStateFiles(path)
  await toPromise(done => state.open(done))
  const rows = rowsOf(state, allRows)
  await toPromise(done => state.close(done))
  for (const name of readdirSync(path)) rmSync(join(path, name))
  for (let start = 0; start < starts; start++) {
    const level = createStateDatabase(path)
    await level.open()
    let previous = 0
    for (const [key, value] of rows) {
      const isFlush = isFlushRow(key)
      await level.put(key, isFlush ? withPredecessor(key, value, previous) : value, { sync: true })
      if (isFlush) previous = revisionOfFlushRow(key)
    }
    await level.close()
  }
}

/** Every file below a directory: its size, when it was changed, and a hash of its bytes. */
export function pictureOf(directory: string): Record<string, string> {
  const picture: Record<string, string> = {}
  for (const entry of readdirSync(directory, { recursive: true, withFileTypes: true })) {
    const path = join(entry.parentPath, entry.name)
    const { size, mtimeMs } = statSync(path)
    const hash = entry.isFile() ? createHash('sha256').update(readFileSync(path)).digest('hex') : ''
    picture[relativePath(directory, path)] = `${entry.isFile() ? size : 'directory'} ${mtimeMs} ${hash}`
  }
  return picture
}
