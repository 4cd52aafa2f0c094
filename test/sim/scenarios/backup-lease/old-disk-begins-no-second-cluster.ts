// The disk of the only ephemeral instance survives, and its process starts again after a new instance has restored the
// backup: once after an orderly stop, and once after SIGKILL.
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export function scenario(): Promise<void> {
  const toZero = { kind: 'scale-to-zero', to: 1, afterMs: 4_000, keepsDisk: true } as const
  const alone = { instances: 1, isEphemeral: true }
  return checkPlatform([plainCase(1, [toZero], alone), plainCase(1, [{ ...toZero, killAfterMs: 0 }], alone)])
}
