// Transactions are taken back while an application writes, and while the undo or the leader is killed.
import { checkUndoProperty } from '../../undo/undo-property.ts'

export async function scenario(): Promise<void> {
  for (const seed of [1, 2, 3]) await checkUndoProperty(seed)
}
