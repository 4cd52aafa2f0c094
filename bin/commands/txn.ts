// `stretto txn [FILE]`: runs an atomic transaction given as JSON.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { parseJson } from '../../lib/base/text/json.ts'
import { textOf } from '../../lib/base/text/text.ts'
import { readInput } from '../support/input/read-input.ts'
import { jsonOfResult, readTxnJson } from '../support/input/txn-json.ts'
import { addClientOptions, type ClientOptions, useClient } from '../support/options/client-options.ts'
import { formatText, outputOf, printResult } from '../support/output/print.ts'
import { addExplainOption, type ExplainOptions, printTimings } from '../support/output/timings.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

interface TxnOptions extends ClientOptions, ExplainOptions {
  readonly failOnElse?: boolean
}

/** The size limit of a transaction, with room for the overhead of JSON. */
const inputBytesMax = 8_388_608

export function txn(command: Command): void {
  command
    .argument('[file]', "file with the transaction as JSON, or '-' for standard input", '-')
    .option('--fail-on-else', 'exit with code 4 if a comparison fails')
  addExplainOption(command)
  addClientOptions(command)
  command.addHelpText(
    'after',
    `
  { "if":   [ { "key": "a", "version": { "eq": 0 } }, { "prefix": "b/", "modRevision": { "lt": 77 } } ],
    "then": [ { "put": "a", "value": "1" }, { "add": "n", "by": 1 }, { "deleteRange": { "prefix": "c/" } } ],
    "else": [ { "get": "a" } ] }

If all comparisons hold, the operations in "then" run, otherwise those in "else". A comparison tests a key or a range
(prefix, from, to): version, createRevision, modRevision, value, valueBase64 or lease with eq, ne, lt or gt; or
"exists": true; or "absent": true. Operations:
  put KEY value|valueBase64 [previous] [ttl] [lease]     delete KEY [previous]     deleteRange { prefix | from, to }
  get KEY     getRange { prefix | from, to, limit, reverse, keysOnly }     count { prefix | from, to }
  add KEY [by]     min KEY number     max KEY number     append KEY value|valueBase64     txn { if, then, else }`
  )
  command.action(runTxn)
}

async function runTxn(file: string, options: TxnOptions): Promise<void> {
  await useClient(options, async db => {
    // Not earlier: on a terminal, the password is typed first.
    const parsedTxn = readTxnJson(parsed(await readInput(inputBytesMax, file === '-' ? undefined : file)))
    const { timings, ...result } = await db
      .txn()
      .if(...parsedTxn.if)
      .then(...parsedTxn.then)
      .else(...parsedTxn.else)
      .commit({ explain: options.explain })
    const { succeeded, revision } = result
    const verdict = `${succeeded ? 'all comparisons hold' : 'a comparison failed'}; revision ${revision}`
    const text = [verdict, ...result.responses.map(response => JSON.stringify(jsonOfResult(response)))].join('\n')
    printResult(options, jsonOfResult(result) as object, succeeded ? 'then' : 'else', text)
    await printTimings(timings, outputOf(options))
    if (!succeeded && options.failOnElse === true) {
      throw new CommandError(exitCode.conditionFailed, 'a comparison failed')
    }
  })
}

function parsed(bytes: Uint8Array): unknown {
  try {
    return parseJson(textOf(bytes))
  } catch (error) {
    throw new UsageError(`the transaction is not valid JSON: ${formatText((error as Error).message)}`)
  }
}
