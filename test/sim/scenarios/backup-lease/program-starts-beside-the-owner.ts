// The program awaits the store before it listens, while the old instance has visitors. They move as soon as it listens.
import { checkTraffic } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  await checkTraffic(
    [
      { kind: 'deploy', idleMs: 0, sigtermAfterMs: 40_000 },
      { kind: 'failed-starts', count: 2, isMended: true },
      { kind: 'long-start' }
    ],
    { startMs: 6_000 }
  )
  await checkTraffic([{ kind: 'deploy', idleMs: 0, sigtermAfterMs: 0 }], { startMs: 0, downloadMs: 5_000 })
}
