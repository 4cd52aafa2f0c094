// `stretto check-history FILE`: checks whether a recorded history is linearizable, and prints a counterexample if not.
import { createReadStream } from 'node:fs'
import type { Command } from 'commander'
import { errorText, UsageError } from '../../lib/base/errors/usage-error.ts'
import { readJsonLines } from '../../lib/import/json-lines.ts'
import { HistoryReader, MalformedHistory, type StoreOperation } from '../../lib/sim/history/history-file.ts'
import { type Counterexample, checkLinearizable, configurationsMaxDefault } from '../../lib/sim/history/linearizable.ts'
import type { ModelKey } from '../../lib/sim/history/sequential-model.ts'
import {
  type ModelStore,
  type StoreInput,
  type StoreOutput,
  transactionModel
} from '../../lib/sim/history/transaction-model.ts'
import { parseWholeNumber } from '../support/options/client-options.ts'
import { addOutputOption, type OfflineOptions } from '../support/options/offline-options.ts'
import { counted, formatText, outputOf, printJson, printLine, printTable } from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

interface CheckOptions extends OfflineOptions {
  readonly configurations?: string
}

/** Rows of a printed counterexample. */
const rowsMax = 20

export function checkHistory(command: Command): void {
  command.argument('<file>', "history as JSON lines, or '-' for standard input")
  addOutputOption(command)
  command
    .option(
      '--configurations <n>',
      `search limit for each key; beyond it the result is undecided (default: ${configurationsMaxDefault})`
    )
    .addHelpText(
      'after',
      `
One line for each call and one for its result, in the order in which they happened:
  {"process":1,"type":"invoke","f":"put","key":"k","value":7,"time":12}
  {"process":1,"type":"ok","f":"put","key":"k","time":15}
type: invoke, ok, fail (not applied) or info (outcome unknown). f: get, put, delete, cas (with "expected"), or txn with
a value such as [["get","a",null],["put","b",1]]. null means that the key is absent. Exit code 0: linearizable;
1: not linearizable; 6: undecided.`
    )
    .action(runCheck)
}

async function runCheck(file: string, options: CheckOptions): Promise<void> {
  const configurationsMax = parseWholeNumber('--configurations', options.configurations, 1) ?? configurationsMaxDefault
  const history = await readHistory(file)
  const { valid, operations, counterexample } = checkLinearizable(history.operations, transactionModel, {
    configurationsMax
  })
  const keys = countKeys(history.operations)
  const about = `${counted(operations, 'operation')} on ${counted(keys, 'key')}`
  const output = outputOf(options)
  if (output === 'json') {
    const why = counterexample === undefined ? {} : { counterexample: jsonOf(counterexample, history) }
    printJson({ valid, operations, keys, ...why })
  } else if (counterexample !== undefined) await printCounterexample(counterexample, history)
  else if (valid === true) printLine(`linearizable: ${about}`)
  if (counterexample !== undefined) {
    throw new CommandError(exitCode.failed, `not linearizable: ${describe(counterexample, history)}`)
  }
  if (valid === null) {
    const bound = `undecided after ${configurationsMax} configurations of one key`
    throw new CommandError(exitCode.unknownOutcome, `${bound}: raise --configurations to search further`)
  }
}

async function readHistory(file: string): Promise<HistoryReader> {
  const reader = new HistoryReader()
  const name = file === '-' ? 'standard input' : file
  try {
    const input = file === '-' ? process.stdin : createReadStream(file)
    for await (const line of readJsonLines(input, name)) reader.read(line)
  } catch (error) {
    if (error instanceof UsageError) throw error
    if (error instanceof MalformedHistory) throw new UsageError(`${name}, ${error.message}`)
    throw new UsageError(`cannot read the history: ${errorText(error)}`)
  }
  if (reader.operations.length === 0) throw new UsageError(`${name} has no operations: there is nothing to check`)
  return reader
}

function countKeys(operations: readonly StoreOperation[]): number {
  const keys = new Set<ModelKey>()
  for (const { input } of operations) for (const key of transactionModel.keysOf?.(input) ?? []) keys.add(key)
  return keys.size
}

type Found = Counterexample<ModelStore, StoreInput, StoreOutput>

function jsonOf({ keys, stuck, states, operations }: Found, history: HistoryReader): object {
  return {
    keys,
    stuck: jsonOfOperation(stuck, history),
    states: states.map(jsonOfState),
    operations: operations.map(operation => jsonOfOperation(operation, history))
  }
}

function jsonOfOperation(operation: StoreOperation, history: HistoryReader): object {
  const { process, input, outcome, output } = operation
  const lines = history.linesOf(operation)
  const asked =
    input.f === 'txn'
      ? { f: input.f, value: output ?? input.steps }
      : { ...input, ...(input.f === 'get' && outcome === 'ok' ? { value: output } : {}) }
  return { process, type: outcome, ...asked, lines: [lines?.invoked, lines?.ended] }
}

function jsonOfState(state: ModelStore): unknown {
  return state instanceof Map ? Object.fromEntries(state) : state
}

function describe({ stuck, operations }: Found, history: HistoryReader): string {
  const { invoked, ended } = history.linesOf(stuck)!
  const others = counted(operations.length - 1, 'other')
  return `${nameOf(stuck)} in lines ${invoked} to ${ended} cannot be ordered among ${others} on its key${stuck.input.f === 'txn' ? 's' : ''}`
}

function nameOf({ process, input, output }: StoreOperation): string {
  if (input.f === 'txn') return formatText(`${input.f} ${JSON.stringify(output ?? input.steps)} of process ${process}`)
  const { f, key } = input
  const values: Readonly<Record<typeof f, string>> = {
    get: output === undefined ? '' : ` = ${JSON.stringify(output)}`,
    put: f === 'put' ? ` ${JSON.stringify(input.value)}` : '',
    delete: '',
    cas: f === 'cas' ? ` ${JSON.stringify(input.expected)} to ${JSON.stringify(input.value)}` : ''
  }
  return formatText(`${f} ${JSON.stringify(key)}${values[f]} of process ${process}`)
}

async function printCounterexample({ operations, stuck, states }: Found, history: HistoryReader): Promise<void> {
  const last = operations.slice(-rowsMax)
  const rows = last.map(operation => {
    const lines = history.linesOf(operation)
    const ended = operation.outcome === 'info' ? '' : (lines?.ended ?? '')
    const outcome = operation === stuck ? `${operation.outcome}, cannot be ordered` : operation.outcome
    return [lines?.invoked ?? '', ended, nameOf(operation), outcome]
  })
  if (last.length < operations.length) printLine(`last ${rowsMax} of ${operations.length} operations:`)
  await printTable(['called in line', 'ended in line', 'operation', 'outcome'], rows)
  if (states.length > 0) {
    const found = formatText(states.map(state => JSON.stringify(jsonOfState(state))).join(', '))
    printLine(`possible states after the other operations: ${found}`)
  }
}
