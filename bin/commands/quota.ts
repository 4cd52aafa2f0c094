// `stretto quota ...`: sets, lists and deletes limits for the keys below a prefix.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatSize, parseSize } from '../../lib/base/text/size-text.ts'
import type { QuotaInfo } from '../../lib/client/client.ts'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { restrictOptions } from '../support/options/action-options.ts'
import { type Actions, addActions, printDone } from '../support/options/actions.ts'
import { type ClientOptions, parseWholeNumber } from '../support/options/client-options.ts'
import { addKeyOption, type KeyOptions, keyOf } from '../support/options/key-options.ts'
import {
  formatBytes,
  formatText,
  outputOf,
  printJson,
  printTable,
  printValue,
  printWarning
} from '../support/output/print.ts'

interface QuotaOptions extends ClientOptions, KeyOptions {
  readonly maxBytes?: string
  readonly maxKeys?: string
}

const actions: Actions<QuotaOptions> = {
  set: {
    takes: 'PREFIX',
    summary: "limit the keys that begin with PREFIX ('' for all) with --max-bytes, --max-keys or both",
    prepare: ([prefix], options) => {
      const maxBytes = options.maxBytes === undefined ? undefined : parseSize(options.maxBytes)
      const maxKeys = parseWholeNumber('--max-keys', options.maxKeys, 0)
      if (maxBytes === undefined && maxKeys === undefined)
        throw new UsageError('a quota needs a limit: add --max-bytes 10MiB, --max-keys 1000 or both')
      return async db => {
        await db.quotas.set(keyOf(prefix!, options), { maxBytes, maxKeys })
        if (prefix === '') printWarning('stretto quota: warning: the prefix is empty, so the quota covers all keys')
        printDone(options, { prefix: prefix! }, `quota set for '${formatText(prefix!)}'`)
      }
    }
  },
  list: {
    takes: '',
    summary: 'list all quotas and their usage',
    prepare: (_, options) => async db => print(await db.quotas.list(), options)
  },
  delete: {
    takes: 'PREFIX',
    summary: 'delete the quota of exactly this prefix; its keys stay',
    prepare:
      ([prefix], options) =>
      async db => {
        await db.quotas.delete(keyOf(prefix!, options))
        printDone(options, { prefix: prefix! }, `quota deleted for '${formatText(prefix!)}'`)
      }
  }
}

export function quota(command: Command): void {
  command
    .option('--max-bytes <size>', 'set: limit for the size of keys and values, such as 10MiB')
    .option('--max-keys <n>', 'set: limit for the number of keys')
  addKeyOption(command)
  restrictOptions(command, ['--max-bytes', '--max-keys'], { usedBy: ['set'], refusedBy: ['delete'] })
  addActions(command, actions)
}

async function print(quotas: readonly QuotaInfo[], options: QuotaOptions): Promise<void> {
  const output = outputOf(options)
  if (output === 'json') {
    for (const { prefix, ...rest } of quotas) printJson({ ...jsonOfBytes('prefix', prefix), ...rest })
  } else if (output === 'value') for (const { prefix } of quotas) printValue(prefix)
  else {
    const rows = quotas.map(({ prefix, bytes, keys, maxBytes, maxKeys, counting }) => [
      prefix.length === 0 ? 'all keys' : formatBytes(prefix),
      `${formatSize(bytes)}${maxBytes === null ? '' : ` of ${formatSize(maxBytes)}`}`,
      `${keys}${maxKeys === null ? '' : ` of ${maxKeys}`}`,
      counting ? 'counting' : 'enforced'
    ])
    await printTable(['prefix', 'size', 'keys', 'state'], rows)
  }
}
