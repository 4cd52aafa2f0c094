// The leader of a defined machine cancels the commands that it expects to commit too late.
import { defineMachine, table } from '../../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    const counter = defineMachine({
      state: { counts: table<number>() },
      commands: {
        next({ state }, name: string) {
          const count = (state.counts.get(name) ?? 0) + 1
          state.counts.set(name, count)
          return count
        }
      }
    })
    await testbed.start(new MachineRelease(counter))
    const { call } = await testbed.connectMachine<typeof counter>('B')
    const outcomes: unknown[] = []
    await within(40, async () => {
      for (const _ of countTo(12))
        outcomes.push(...(await Promise.all(countTo(50).map(() => call.next('a').catch(String)))))
    })
    checkResult('the outcomes', outcomes, countTo(600))
  })
}
