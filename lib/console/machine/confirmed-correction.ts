// Changes rows with a correction, after a question that shows the difference.
import type { CorrectionName } from '../../machine/calls.ts'
import type { TableChange } from '../../machine/changes.ts'
import type { MachineChannel } from '../../machine/client.ts'
import { correctRows, rowCorrectionOf } from '../../machine/corrections.ts'
import { ask, refuseChanged } from '../elements/action.tsx'
import { changeVerb, differenceLines, rowName } from './value-text.ts'

export async function askAndCorrect(
  channel: MachineChannel,
  name: CorrectionName,
  question: string,
  changes: readonly TableChange[],
  undoes?: string
): Promise<void> {
  const lines = changes.flatMap(change => [
    `${rowName(change)} is ${changeVerb(change)}:`,
    ...differenceLines(change.previous, change.value, 80).map(line => `    ${line}`)
  ])
  ask([`${question} No rule runs, so no timer or effect is set or cancelled.`, ...lines].join('\n'))
  const rows = changes.map(rowCorrectionOf)
  const result = await correctRows(channel, name, { rows, caller: { via: 'console' }, undoes })
  if (result === 'unchanged') throw new Error('Nothing was done, because each row is already as you want it.')
  if (result !== 'applied')
    refuseChanged(`the row ${rowName(changes[result.conflict]!)}`, 'Correct it from its current value.')
}
