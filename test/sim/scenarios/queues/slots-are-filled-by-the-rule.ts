// A worker with several slots runs jobs of all kinds of groups, and a model judges each of its choices.
import { runSlotSeed } from '../../queue/slot-model.ts'

export async function scenario(): Promise<void> {
  for (const seed of [0, 6]) await runSlotSeed(seed)
}
