// Retry storms: callers arrive at a fixed rate, give up after a second, and try twice more.
import { achieved, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { concurrently, Load } from '../testbed/load.ts'
import { onTestbed, type Testbed } from '../testbed/testbed.ts'
import { type MachineKind, startWorkingMachine } from '../testbed/working-machine.ts'

interface Storm {
  readonly kind: MachineKind
  readonly route: 'command' | 'query'
  readonly clients: number
}

const workMs = 25
const capacity = 1_000 / workMs
const timeoutMs = 1_000
const attempts = 3

const shapes = (['defined', 'deterministic'] as const).flatMap(kind =>
  (['command', 'query'] as const).flatMap(route => [1, 60].map(clients => ({ kind, route, clients })))
)

/** With one client, calls wait in its own queue. With 60, they wait at the node. */
export const storms: Scenarios = Object.fromEntries(
  shapes.flatMap(storm => {
    const name = `${storm.kind}-${storm.route}-${storm.clients}`
    return [
      [`storm-after-pause-${name}`, afterPause(storm)],
      [`storm-of-excess-${name}`, ofExcess(storm)]
    ]
  })
)

/** The node has half of its capacity to spare, and stands still from the second to the fifth second. */
function afterPause(storm: Storm): Scenario {
  return onTestbed({ nodes: 'A' }, async testbed => {
    const call = await retryingCaller(testbed, storm)
    void testbed.sleep(2_000).then(() => testbed.cpu.spend(3_000, testbed.leader.processRun!))
    const load = await new Load(testbed).arrivals(capacity / 2, 14_000, call)
    return {
      'calls a second, 5 s after the pause': achieved(load.rate(10_000, 14_000), capacity / 2),
      failures: incidents(load.errors.length)
    }
  })
}

/** Three times the capacity arrives. */
function ofExcess(storm: Storm): Scenario {
  return onTestbed({ nodes: 'A' }, async testbed => {
    const load = await new Load(testbed).arrivals(3 * capacity, 12_000, await retryingCaller(testbed, storm))
    return { 'calls a second': achieved(load.rate(5_000, 12_000), capacity) }
  })
}

async function retryingCaller(testbed: Testbed, { kind, route, clients }: Storm) {
  const connect = await startWorkingMachine(testbed, kind)
  const sends = await concurrently(clients, async () => (await connect('A'))[route])
  for (let count = 0; count < 10; count++) await sends[count % clients]!(workMs)
  const call = (number: number, attempt = 1): Promise<unknown> =>
    sends[number % clients]!(workMs, timeoutMs).catch((error: unknown) => {
      if (attempt === attempts) throw error
      return call(number, attempt + 1)
    })
  return call
}
