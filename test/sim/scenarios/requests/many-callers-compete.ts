// Transactions, updates and plain writes of three clients compete for a few keys.
import { checkContentionProperty } from '../../../client/contention/contention-property.ts'

export async function scenario(): Promise<void> {
  await checkContentionProperty(1, 10)
}
