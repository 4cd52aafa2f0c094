// A machine of either kind whose commands and queries only take CPU time.
import { jsonClient } from '../../../../lib/client/machine/json-client.ts'
import { type JsonMachine, jsonMachine } from '../../../../lib/deterministic/json-machine.ts'
import { defineMachine } from '../../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import type { Testbed } from './testbed.ts'

export type MachineKind = 'defined' | 'deterministic'

/** Makes a call whose function takes this long. */
export type Work = (ms: number, timeout?: number) => Promise<unknown>

/** Starts the testbed, and returns a function that connects a client at a place of `Testbed.connect`. */
export async function startWorkingMachine(
  testbed: Testbed,
  kind: MachineKind
): Promise<(place: string) => Promise<Record<'command' | 'query', Work>>> {
  const spend = (ms: number): void => testbed.cpu.spend(ms)
  if (kind === 'deterministic') {
    await testbed.start(() => jsonMachine({ apply: spend, query: spend, save() {}, load() {} }))
    return async place => {
      const { propose, query } = jsonClient<JsonMachine>(await testbed.connectChannel(place))
      return { command: (ms, timeout) => propose(ms, { timeout }), query: (ms, timeout) => query(ms, { timeout }) }
    }
  }
  const work = (_context: unknown, ms: number): void => spend(ms)
  const machine = defineMachine({ state: {}, commands: { work }, queries: { work } })
  await testbed.start(new MachineRelease(machine))
  return async place => {
    const { call, query } = await testbed.connectMachine<typeof machine>(place)
    return { command: (ms, timeout) => call.work(ms, { timeout }), query: (ms, timeout) => query.work(ms, { timeout }) }
  }
}
