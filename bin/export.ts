// `stretto export`: prints keys and values as JSON lines, all at one revision, for `stretto import`.
import type { Command } from 'commander'
import type { Client } from '../lib/client/client.ts'
import { endOfPrefix } from '../lib/client/encoding.ts'
import { jsonOfBytes } from '../lib/node/json-entry.ts'
import { keyAfter } from '../lib/protocol/kv/watches.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from './support/client-options.ts'
import { CommandError, errorLine, exitCodeOf } from './support/exit-code.ts'
import { addKeyOption, type KeyOptions, keyOf } from './support/key-options.ts'
import { formatKey, outputDrained } from './support/print.ts'

interface ExportOptions extends ClientOptions, KeyOptions {
  readonly after?: string
  readonly atRevision?: string
}

/** The number of characters in one write. */
const chunkCharacters = 65_536

export function exportKeys(command: Command): void {
  command
    .argument('[prefix]', 'only keys that start with this prefix', '')
    .option('--after <key>', 'only keys after this one, to continue an export')
    .option('--at-revision <n>', 'the state at this earlier revision')
  addKeyOption(command)
  addClientOptions(command)
  command.addHelpText('after', '\nKeys with a lease, such as locks and keys with a ttl, are left out.')
  command.action(runExport)
}

async function runExport(text: string, options: ExportOptions): Promise<void> {
  const prefix = bytesOf(text, options)
  const next = options.after === undefined ? prefix : keyAfter(bytesOf(options.after, options))
  const to = endOfPrefix(prefix)
  const range = {
    from: Buffer.compare(next, prefix) < 0 ? prefix : next,
    to: to ?? undefined,
    atRevision: parseWholeNumber('--at-revision', options.atRevision, 1)
  }
  await useClient(options, async db => {
    const entries = db.range(range)
    let leased = 0
    let chunk = ''
    let last: object | null = null
    try {
      for await (const { key, keyBytes, value, leaseId } of entries) {
        if (leaseId !== 0) {
          leased++
          continue
        }
        last = jsonOfBytes('key', keyBytes ?? key)
        chunk += `${JSON.stringify({ ...last, ...jsonOfBytes('value', value) })}\n`
        if (chunk.length < chunkCharacters) continue
        process.stdout.write(chunk)
        chunk = ''
        await outputDrained()
      }
    } catch (error) {
      if (last === null) throw error
      const resumed = `continue with --at-revision ${entries.revision} and --after the last key`
      throw new CommandError(exitCodeOf(error), `${errorLine(error)}; ${resumed}, ${JSON.stringify(last)}`)
    } finally {
      process.stdout.write(chunk)
    }
    if (leased > 0) process.stderr.write(`left out ${leased} ${leased === 1 ? 'key' : 'keys'} with a lease\n`)
    if (range.atRevision !== undefined) await warnOfNewerKeys(db, prefix, range.atRevision)
  })
}

/** An import of an earlier state deletes nothing, so it would leave an index with both its old and its new entries. */
async function warnOfNewerKeys(db: Client<Uint8Array>, prefix: Uint8Array, revision: number): Promise<void> {
  for await (const { key, keyBytes, createRevision, leaseId } of db.range({ prefix, keysOnly: true })) {
    if (createRevision <= revision || leaseId !== 0) continue
    const fact = `keys such as '${formatKey(keyBytes ?? key)}' were created after revision ${revision}`
    process.stderr.write(
      `${fact}, and an import does not delete them: to take writes back, use 'stretto undo --writes'\n`
    )
    return
  }
}

function bytesOf(text: string, options: KeyOptions): Uint8Array {
  return Buffer.from(keyOf(text, options))
}
