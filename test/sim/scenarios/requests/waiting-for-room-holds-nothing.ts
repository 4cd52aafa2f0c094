// The jobs that wait for room in a quota would fill the group of the job that can make it.
import { runDrainSeed } from '../../queue/drain-model.ts'

export async function scenario(): Promise<void> {
  await runDrainSeed(1)
}
