// Other undos remove and restore records while an undo decides about the counter of their ids.
import { checkChainProperty } from '../../../undo/chain-property.ts'

export async function scenario(): Promise<void> {
  await checkChainProperty(1, 16)
}
