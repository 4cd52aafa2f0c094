// Transactions are taken back while an application writes, and while the undo or the leader is killed.
import { checkReplayProperty } from '../../../undo/replay-property.ts'
import { checkUndoProperty } from '../../../undo/undo-property.ts'

export async function scenario(): Promise<void> {
  await checkReplayProperty(1)
  for (const seed of [1, 2, 3]) await checkUndoProperty(seed)
}
