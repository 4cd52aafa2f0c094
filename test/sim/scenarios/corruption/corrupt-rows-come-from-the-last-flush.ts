// A repair puts the rows of the last flush in place of corrupt ones, since the log completes the state from there.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { corruptionMarker } from '../../../../lib/storage/rows/row-format.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { alterRows } from '../../../helpers/sim/state-image.ts'

const keys = ['a', 'b', 'c']

/** A counter is corrupt on a follower, which has missed some of its increments when it repairs the row. */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 282, nodes: 3, machine: keyValueMachines })
  const { cluster } = scene
  for (const { limits } of cluster.nodes) Object.assign(limits, { flushAfterMs: 200 })
  const leader = await scene.elect()
  for (let at = 1; at <= 20; at++) await scene.write(leader, incrementsOf(keys, at))
  await scene.pass(1_000)
  await scene.awaitConvergence()
  const [follower] = scene.others(leader)
  follower!.crash('killed')
  const corrupt = alterRows([...follower!.disk.states.values()].at(-1)!, row => {
    return row[2] === 1 && row.subarray(3).toString() === 'b' ? corruptionMarker : null
  })
  check(corrupt === 1, 'IX1', () => `${corrupt} rows were corrupted`)
  for (let at = 21; at <= 30; at++) await scene.write(leader, incrementsOf(keys, at))
  follower!.start()
  await scene.awaitConvergence()
  const client: Client = new Client(new SimulatedCaller(cluster, 9).parts, [follower!.parts.address], {
    timeout: 1_000
  })
  let seen = ''
  client.get('b', { consistency: 'stale' }).then(
    entry => void (seen = entry?.value ?? 'none'),
    (error: { code: string }) => void (seen = error.code)
  )
  await scene.until('IL5', 'a read is answered', () => seen !== '')
  check(seen === '30', 'IA3', () => `${follower!.id} answers ${seen}, not 30`)
  check(follower!.snapshots === 0, 'ID4', () => 'the whole state was replaced')
}
