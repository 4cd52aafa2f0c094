// `stretto bench`: measures a new cluster on this machine, or a running one, and reports each result when it is ready.
import { closeSync, existsSync, openSync, rmSync, writeFileSync } from 'node:fs'
import type { Command } from 'commander'
import { htmlReport } from '../../../bench/reports/html.ts'
import { jsonReport } from '../../../bench/reports/json.ts'
import { type BenchReport, withoutBaselines } from '../../../bench/reports/report.ts'
import { TextReport, workloadList } from '../../../bench/reports/text.ts'
import { busyMachineRemarks, describeMachine } from '../../../bench/runner/host.ts'
import { Runner } from '../../../bench/runner/runner.ts'
import { planRun, quickLimitMs } from '../../../bench/workloads/plan.ts'
import { errorText, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { addLoginOptions, passLogin, readLogin } from '../../support/options/login-options.ts'
import { addTlsOptions } from '../../support/options/tls-options.ts'
import { printJson, printLine } from '../../support/output/print.ts'
import { createTimeBar } from '../../support/output/progress.ts'
import { CommandError, exitCode } from '../../support/process/exit-code.ts'
import { aborted, holdOutputErrors, interruption } from '../../support/process/process-end.ts'
import { addBenchHints, addBenchOptions, type BenchOptions } from './options.ts'
import { readRequest } from './request.ts'
import { claimRunPrefix, removeRunKeys } from './run-prefix.ts'

export function bench(command: Command): void {
  addBenchOptions(command)
  addBenchHints(command)
  addTlsOptions(command)
  addLoginOptions(command)
  command.addHelpText('after', `\nWorkloads:\n${workloadList()}`).action(runBench)
}

async function runBench(options: BenchOptions, command: Command): Promise<void> {
  if (options.list) return printLine(workloadList())
  const { html, json = false, details = false } = options
  const { settings, choices, remarks } = readRequest(options, command)
  const plan = planRun(choices, settings)
  const systemCount = Object.keys(settings.builds).length + settings.peers.length
  // Peers and further rounds make a quick run longer, instead of making its turns shorter.
  const isLimited = options.quick === true && systemCount === 1 && (settings.rounds ?? settings.kills) === undefined
  const runner = new Runner(plan.cases, settings.delayMs, isLimited ? quickLimitMs : undefined)
  if (html !== undefined) refuseUnwritable(html)
  const { running } = settings
  // A cluster that the benchmark starts itself has no users.
  passLogin(running === null ? {} : await readLogin(options))
  if (running !== null) await claimRunPrefix(running.endpoints, running.prefix)
  const report: BenchReport = {
    machine: describeMachine(running === null),
    settings,
    workloads: choices.map(([name]) => name),
    remarks: [...remarks, ...plan.remarks, ...(await busyMachineRemarks())],
    results: [],
    skipped: [],
    roundTripMs: null,
    isComplete: false
  }
  if ((options.quick ?? options.workloads ?? options.grow) === undefined) announceFullRun(runner.expectedMs)
  const text = new TextReport(lines => void (json ? process.stderr : process.stdout).write(lines), details)
  const output = holdOutputErrors()
  const failure = await measure(runner, report, text, [interruption(), output.signal])
  const hasLeftKeys = running !== null && !(await removeRunKeys(running.endpoints, running.prefix))
  const hasResults = report.isComplete || report.results.length > 0
  if (hasResults && html !== undefined) writeFileSync(html, htmlReport(report, new Date().toISOString(), details))
  output.release()
  if (hasResults) text.end(report)
  if (hasResults && json) printJson(jsonReport(report))
  if (failure !== null) throw failure
  const errors = report.results
    .flatMap(each => withoutBaselines(each).systems)
    .reduce((sum, each) => sum + each.errors, 0)
  if (errors > 0) throw new CommandError(exitCode.failed, `${errors} operations failed: the results are not valid`)
  if (hasLeftKeys) throw new CommandError(exitCode.failed, '')
}

function announceFullRun(expectedMs: number): void {
  const quick = process.env['npm_lifecycle_event'] === 'bench' ? 'npm run bench -- --quick' : 'stretto bench --quick'
  const minutes = Math.ceil(expectedMs / 60_000)
  process.stderr.write(`The full benchmark takes about ${minutes} min. '${quick}' takes less than a minute.\n`)
}

/** Adds the results to the report, and stops all processes. Returns the error that has ended the run early, or null. */
async function measure(
  runner: Runner,
  report: BenchReport,
  text: TextReport,
  signals: readonly AbortSignal[]
): Promise<Error | null> {
  const progress = await createTimeBar()
  text.begin(report)
  const measured = runner.run({
    progress: progress.show,
    result(result) {
      report.results.push(result)
      progress.clear()
      text.add(result)
    },
    skipped(skipped) {
      report.skipped.push(skipped)
      progress.clear()
      text.skip(skipped)
    }
  })
  const error = await Promise.race([
    measured.then(
      () => null,
      (reason: Error) => reason
    ),
    ...signals.map(aborted)
  ])
  report.isComplete = error === null && !signals.some(signal => signal.aborted)
  report.roundTripMs = runner.roundTripMs
  progress.clear()
  await runner.stop()
  // Ctrl-C also reaches the servers, so the error of a call can arrive before the signal does.
  return (signals.find(signal => signal.aborted)?.reason as Error | undefined) ?? error
}

/** An earlier report stays until the new one is written. @throws UsageError */
function refuseUnwritable(html: string): void {
  const isNew = !existsSync(html)
  try {
    closeSync(openSync(html, 'a'))
    if (isNew) rmSync(html)
  } catch (error) {
    throw new UsageError(`cannot write the report to ${html}: ${errorText(error)}`)
  }
}
