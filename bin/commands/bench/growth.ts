// `stretto bench --grow`: measures how the cost of an operation scales with nodes, value size, keys and connections,
// and that of a start with the age of the cluster.
import { tmpdir } from 'node:os'
import { ageColumns, measureAge, rowsOfAgeResults } from '../../../bench/age.ts'
import { describeMachine } from '../../../bench/host.ts'
import { measureScaling, rowOfScalingResult, type ScalingSettings, scalingColumns } from '../../../bench/scaling.ts'
import { printJson, printTable } from '../../support/output/print.ts'
import { createProgress } from '../../support/output/progress.ts'
import { CommandError, exitCode } from '../../support/process/exit-code.ts'
import { stopOnSignal } from '../../support/process/process-end.ts'

export interface GrowthSettings extends Omit<ScalingSettings, 'progress'> {
  readonly measuresAge: boolean
}

export async function runGrowth(settings: GrowthSettings, json: boolean): Promise<void> {
  // The clusters end with this process.
  stopOnSignal(() => process.exit(exitCode.interrupted))
  const progress = await createProgress()
  try {
    const machine = describeMachine(tmpdir())
    const scaling = await measureScaling({ ...settings, progress: progress.show })
    const age = await measureAge({ ...settings, progress: progress.show }, settings.measuresAge ? undefined : [])
    const report = { ...scaling, aged: age.aged, leftOut: [...scaling.leftOut, ...age.leftOut] }
    progress.stop()
    for (const { dimension, at, why } of report.leftOut) {
      process.stderr.write(`Skipped ${dimension} = ${at.toLocaleString('en')}: ${why}.\n`)
    }
    if (json) printJson({ machine, ...report })
    else {
      if (settings.dimensions.length > 0) await printTable(scalingColumns, report.grown.map(rowOfScalingResult))
      if (settings.measuresAge) await printTable(ageColumns, rowsOfAgeResults(report.aged))
    }
    refuseErrors(report.grown)
  } finally {
    progress.stop()
  }
}

/** @throws CommandError if any operation has failed */
export function refuseErrors(runs: readonly { readonly errors: number }[]): void {
  const errors = runs.reduce((sum, run) => sum + run.errors, 0)
  if (errors > 0) throw new CommandError(exitCode.failed, `${errors} operations failed: the results are not valid`)
}
