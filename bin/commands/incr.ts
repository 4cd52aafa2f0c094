// `stretto incr KEY`: increments a counter exactly once.
import type { Command } from 'commander'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from '../support/options/client-options.ts'
import { addKeyOption, type KeyOptions, keyOf } from '../support/options/key-options.ts'
import { formatBytes, outputOf, printResult } from '../support/output/print.ts'
import { addExplainOption, type ExplainOptions, printTimings } from '../support/output/timings.ts'

interface IncrOptions extends ClientOptions, KeyOptions, ExplainOptions {
  readonly by: string
}

export function incr(command: Command): void {
  command.argument('<key>', 'the key').option('--by <n>', 'amount to add; may be negative', '1')
  addKeyOption(command)
  addExplainOption(command)
  addClientOptions(command)
  command.action(runIncr)
}

async function runIncr(text: string, options: IncrOptions): Promise<void> {
  const by = parseWholeNumber('--by', options.by, Number.MIN_SAFE_INTEGER)
  const key = keyOf(text, options)
  await useClient(options, async db => {
    const { value, revision, timings } = await db.increment(key, by, { explain: options.explain })
    const json = { ...jsonOfBytes('key', key), value, revision }
    printResult(options, json, value, `${formatBytes(key)} is ${value} at revision ${revision}`)
    await printTimings(timings, outputOf(options))
  })
}
