// `stretto ls [PREFIX]`: lists the directories and keys one level below a prefix, with the number of
// keys in each directory.
import type { Command } from 'commander'
import type { Client, Key } from '../../lib/client/client.ts'
import { listFolder, type TreeItem } from '../../lib/client/read/key-tree.ts'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { addClientOptions, type ClientOptions, useClient } from '../support/options/client-options.ts'
import { folderPrefix } from '../support/options/key-options.ts'
import {
  formatBytes,
  formatKey,
  outputDrained,
  outputOf,
  printJson,
  printLine,
  printRows,
  printValue
} from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

/** The number of items in one read. */
const itemsMax = 1000

export function ls(command: Command): void {
  command.argument('[prefix]', 'the folder; without it, the first level of all keys', '')
  addClientOptions(command)
  command.action(runLs)
}

async function runLs(text: string, options: ClientOptions): Promise<void> {
  const prefix = folderPrefix(text)
  const output = outputOf(options)
  await useClient(options, async db => {
    const items = itemsBelow(db, prefix)
    let count = 0
    if (output === 'table') {
      count = await printRows(['name', 'keys'], rowsOf(items))
    } else {
      for await (const item of items) {
        count++
        if (output === 'json') printJson(jsonOfItem(item))
        else printValue(item.kind === 'folder' ? item.prefix : item.key)
        await outputDrained()
      }
    }
    if (count > 0) return
    if (prefix !== '') throw new CommandError(exitCode.notFound, `no keys below '${formatBytes(prefix)}'`)
    if (output === 'table') printLine('0 keys')
  })
}

/** The items with the number of keys in each directory. */
async function* itemsBelow(db: Client<Uint8Array>, prefix: string): AsyncGenerator<TreeItem, void> {
  let from: Key | null | undefined
  while (from !== null) {
    const page = await listFolder(db, prefix, { from, itemsMax })
    for (const item of page.items) {
      if (item.kind === 'key' || item.keys !== null) yield item
      else yield { ...item, keys: await db.count({ prefix: item.prefix }) }
    }
    from = page.next
  }
}

async function* rowsOf(items: AsyncIterable<TreeItem>): AsyncGenerator<readonly (string | number)[], void> {
  for await (const item of items) {
    yield item.kind === 'folder' ? [formatBytes(item.prefix), item.keys!] : [formatKey(item.key), '']
  }
}

function jsonOfItem(item: TreeItem): object {
  if (item.kind === 'folder') return { folder: item.prefix, keys: item.keys }
  return { ...jsonOfBytes('key', item.key), modRevision: item.modRevision }
}
