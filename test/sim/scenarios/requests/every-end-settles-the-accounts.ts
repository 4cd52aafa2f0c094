// However a call ends, it returns the bytes, slots and credit that it has taken at its client and at the nodes.
import { checkMixedCalls } from '../../../helpers/sim/mixed-calls.ts'

export async function scenario(): Promise<void> {
  await checkMixedCalls(1)
}
