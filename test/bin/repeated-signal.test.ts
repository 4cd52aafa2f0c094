// One Ctrl-C that arrives twice stops a command in order, and a second one ends its process.
import { t } from 'tap'
import { stopOnSignal } from '../../bin/support/process/process-end.ts'

for (const [second, afterMs, exitCodes] of [
  ['SIGINT', 500, []],
  ['SIGINT', 501, [130]],
  ['SIGTERM', 1, [143]]
] as const) {
  t.test(`${second} follows SIGINT after ${afterMs} ms`, async t => {
    let now = 1_000
    const stops: string[] = []
    const clock = t.capture(performance, 'now', () => now)
    const exit = t.capture(process, 'exit', () => {})
    const on = t.capture(process, 'on', () => process)
    stopOnSignal(signal => void stops.push(signal))
    const listeners = new Map(on.args() as unknown as [string, () => void][])
    listeners.get('SIGINT')!()
    now += afterMs
    listeners.get(second)!()
    for (const each of [clock, exit, on]) each.restore()
    t.strictSame(stops, ['SIGINT'])
    t.strictSame(exit.args().flat(), exitCodes)
  })
}
