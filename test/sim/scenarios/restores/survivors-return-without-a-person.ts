// Ephemeral instances lose their majority: the voter of two is killed, and then two voters of three. In the last run
// the survivor is killed too, after a new instance has found it.
import { checkStorm } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  const settle = { kind: 'settle', afterMs: 0 } as const
  const lose = (who: 'leader' | 'followers') => ({ kind: 'kill', who, afterMs: 3_000 }) as const
  const replace = { kind: 'start', count: 1, afterMs: 0 } as const
  await checkStorm([settle, lose('leader'), replace], { instances: 2 })
  await checkStorm([settle, lose('followers'), replace], { instances: 3 })
  await checkStorm([settle, lose('leader'), replace, { kind: 'kill', who: 'oldest', afterMs: 9_000 }], { instances: 2 })
}
