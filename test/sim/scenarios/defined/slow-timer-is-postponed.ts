// A slow timer deposes its leader and is due again at the successor, which commits its attempt first.
import { surviveSlowRule } from '../../defined/slow-rule.ts'

export async function scenario(): Promise<void> {
  await surviveSlowRule('timer', { isKilled: true })
  await surviveSlowRule('timer')
}
