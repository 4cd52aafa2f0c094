// A slow command deposes its leader, and its client repeats it at the successor, until the nodes suspend that call.
import { surviveSlowRule } from '../../defined/slow-rule.ts'

export async function scenario(): Promise<void> {
  await surviveSlowRule('command')
}
