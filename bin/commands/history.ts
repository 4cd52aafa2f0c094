// `stretto history KEY`: prints the changes of a key, from the oldest that the cluster still has to the latest.
import type { Command } from 'commander'
import { addClientOptions, type ClientOptions, useClient } from '../support/options/client-options.ts'
import { addKeyOption, type KeyOptions, keyOf, refuseMissing } from '../support/options/key-options.ts'
import { folderHint } from '../support/output/folder-hint.ts'
import { outputDrained, outputOf } from '../support/output/print.ts'
import { printChange } from '../support/output/print-change.ts'

interface HistoryOptions extends ClientOptions, KeyOptions {}

export function history(command: Command): void {
  command.argument('<key>', 'the key')
  addKeyOption(command)
  addClientOptions(command)
  command.action(runHistory)
}

async function runHistory(text: string, options: HistoryOptions): Promise<void> {
  const key = keyOf(text, options)
  const output = outputOf(options)
  await useClient(options, async db => {
    let changes = 0
    for await (const change of db.history(key)) {
      changes++
      printChange(change, change.entry.modRevision, output, false)
      await outputDrained()
    }
    if (changes === 0) refuseMissing([key], await folderHint(db, key))
  })
}
