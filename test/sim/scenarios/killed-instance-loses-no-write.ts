// With `--wait-for-copy`, the only instance is killed twice while clients write.
import { checkStorm } from '../../helpers/sim/platform/site.ts'

export function scenario(): Promise<void> {
  const life = (ms: number) =>
    [
      { kind: 'settle', afterMs: 0 },
      { kind: 'kill', who: 'all', afterMs: ms }
    ] as const
  return checkStorm([...life(3_500), ...life(5_500)], { waitsForCopy: true })
}
