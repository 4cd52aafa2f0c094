// `stretto watch KEY`: prints changes as they happen, and resumes after the failure of a node or connection.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import type { Batch, Change, Client, WatchOptions as Wanted } from '../../lib/client/client.ts'
import { reportOutages, untilReady } from '../support/cluster/until-ready.ts'
import { CommandGroup, stopGraceMs } from '../support/locks/command-group.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from '../support/options/client-options.ts'
import { addRangeOptions, keyOf, type RangeOptions, rangeOf } from '../support/options/key-options.ts'
import { formatText, type Output, outputDrained, outputOf, printJson, printLine } from '../support/output/print.ts'
import { jsonOfChange, printChange } from '../support/output/print-change.ts'
import { CommandError } from '../support/process/exit-code.ts'
import { interruption } from '../support/process/process-end.ts'

interface WatchOptions extends ClientOptions, RangeOptions {
  readonly fromRevision?: string
  readonly prev?: boolean
  readonly filter?: string
  readonly latest?: boolean
}

const types = ['put', 'delete'] as const

export function watch(command: Command): void {
  command
    .argument('<key>', 'the key, or the start of the range')
    .argument('[command...]', 'command to run for each change, after --')
    .option('--from-revision <n>', 'start with the changes of this revision (default: only new changes)')
    .option('--prev', 'print the previous entry')
    .option('--filter <types>', 'only these changes: put, delete or put,delete')
    .option('--latest', 'skip a change if a later one of the same key is already waiting')
  addRangeOptions(command)
  addClientOptions(command)
  command.addHelpText(
    'after',
    `
The command runs once for each change, one at a time. It gets the change as one line of JSON on standard input, and
STRETTO_WATCH_TYPE, STRETTO_WATCH_KEY and STRETTO_WATCH_REVISION in its environment. The watch ends if the command fails, or if the
next changes have been compacted. Processes that a successful command has left in the background keep running. Those of a
command that fails or is interrupted are terminated.`
  )
  command.action(runWatch)
}

async function runWatch(text: string, words: readonly string[], options: WatchOptions): Promise<void> {
  const { fromRevision, prev = false, filter, latest } = options
  const key = keyOf(text, options)
  const watchOptions: Wanted = {
    ...(rangeOf(key, options) ?? { key }),
    fromRevision: parseWholeNumber('--from-revision', fromRevision, 1),
    previous: prev,
    latest,
    filter: filter === undefined ? undefined : parseFilter(filter)
  }
  const output = outputOf(options)
  await useClient(options, async db => {
    reportOutages(db)
    await untilReady(db)
    if ('key' in watchOptions && text.endsWith('/'))
      process.stderr.write(`watching the single key '${formatText(text)}': add --prefix for all keys below it\n`)
    if (words.length > 0) return await runForEach(db, watchOptions, words)
    for await (const batch of db.watch(watchOptions)) {
      printBatch(batch, output, prev)
      await outputDrained()
    }
  })
}

/** Runs the command once for each change, one after the other, until it fails or a signal comes. */
async function runForEach(db: Client<Uint8Array>, watchOptions: Wanted, words: readonly string[]): Promise<void> {
  const signal = interruption()
  let command: CommandGroup | null = null
  signal.addEventListener('abort', () => void command?.end(stopGraceMs), { once: true })
  // A command cannot learn of deletions that have been compacted.
  for await (const { revision, changes } of db.watch({ ...watchOptions, signal, lost: 'throw' })) {
    for (const change of changes) {
      signal.throwIfAborted()
      const env = { STRETTO_WATCH_TYPE: change.type, STRETTO_WATCH_REVISION: String(revision), ...keyVariable(change) }
      const input = `${JSON.stringify(jsonOfChange(change, revision))}\n`
      command = new CommandGroup(words, { ...process.env, ...env }, input)
      const code = await command.exited
      if (code === 0 && !signal.aborted) command.release()
      else await command.end(stopGraceMs)
      // A later signal must not reach a process that got the id of this one.
      command = null
      signal.throwIfAborted()
      if (code !== 0) throw new CommandError(code, `the command ended with exit code ${code} at revision ${revision}`)
    }
  }
}

/** Not for binary keys: a variable cannot hold them. */
function keyVariable({ entry }: Change<Uint8Array>): { readonly STRETTO_WATCH_KEY?: string } {
  return entry.keyBytes !== undefined || entry.key.includes('\0') ? {} : { STRETTO_WATCH_KEY: entry.key }
}

/** @throws UsageError */
function parseFilter(text: string): ('put' | 'delete')[] {
  return text.split(',').map(name => {
    const type = types.find(known => known === name.trim())
    if (type === undefined) throw new UsageError(`invalid --filter '${text}': use put, delete or put,delete`)
    return type
  })
}

function printBatch({ revision, changes, reset, synced }: Batch<Uint8Array>, output: Output, prev: boolean): void {
  for (const change of changes) printChange(change, revision, output, prev)
  // The missed history was compacted: the current state follows.
  if (reset === true && output === 'json') printJson({ revision, reset })
  if (synced === true && output === 'json') printJson({ revision, synced })
  if (reset !== true || output === 'json') return
  const notice = 'older changes have been compacted; current state:'
  // A program that reads the bare values must not take the notice for one.
  if (output === 'table') printLine(notice)
  else process.stderr.write(`${notice}\n`)
}
