// A simulated cluster with the production code of the continuous backup, for tests that drive it step by step.
import { assembleContinuousBackup } from '../../../../lib/backup/continuous-backup.ts'
import type { BackupUploader } from '../../../../lib/backup/upload/uploader.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { MemoryNet } from '../../../../lib/network/memory-net.ts'
import { SimCluster, type SimClusterOptions } from '../../../../lib/sim/cluster.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNodeParts } from '../../../../lib/sim/node/sim-node.ts'
import { ProcessRun } from '../../../../lib/sim/world/scheduler.ts'
import { SimBucket } from '../object-store.ts'
import { epoch, keepMs } from '../platform/instance-backup.ts'
import { stateDiskOf } from './backed-up-node.ts'

/**
 * A cluster whose backup can be restored.
 * @param clockErrors - How far the clocks of single nodes are ahead.
 */
export async function backedUp(
  count: number,
  ephemeral: boolean,
  more: Partial<SimClusterOptions> = {},
  clockErrors = new Map<string, number>()
) {
  const cluster = new SimCluster({ seed: 1, nodes: 0, machine: keyValueMachines, ...more })
  const { world } = cluster
  const bucket = new SimBucket(world)
  const uploaders = new Map<string, BackupUploader>()
  const clock = { offset: epoch }
  const warnings: string[] = []
  const losses: Error[] = []
  const backup: SimNodeParts['backup'] = (node, env) => {
    const wallTime = (): number => clock.offset + (clockErrors.get(node.id) ?? 0) + Math.floor(world.now)
    node.setWallClock(wallTime)
    const { uploader, ...parts } = assembleContinuousBackup({
      env,
      options: { id: node.id, keepMs, restoreFromBackup: ephemeral, ephemeral },
      open: signal => bucket.connect(env, signal, node.host),
      wallTime,
      runtime: () => node.runtime,
      machine: () => node.machine,
      completed: () => {},
      warn: line => warnings.push(line),
      waits: reason => node.supervisor?.restores(reason),
      restart: run => node.supervisor?.restart(run, 'restore'),
      halt: new AbortController().signal
    })
    uploaders.set(node.id, uploader)
    parts.start()
    return {
      ephemeral: parts.ephemeral,
      runParts: (disk, hasServed) => parts.runParts(stateDiskOf(disk, env), hasServed),
      halt: () => {},
      stop: async () => {
        const loss = await uploader.stop()
        if (loss !== null) losses.push(loss)
        return loss
      }
    }
  }
  const addresses = new Map(Array.from({ length: count }, (_, at) => [`n${at + 1}`, `10.0.0.${at + 1}:7001`]))
  const options = { ephemeral, backupTo: 's3://simulated' }
  for (const [id, address] of addresses) cluster.add(id, address, { cluster: addresses, options, backup }).start()
  const until = async (isMet: () => boolean): Promise<void> => {
    if (!(await cluster.runAsync(180_000, isMet))) throw new Error(`never: ${isMet.toString()}`)
  }
  const end = async <T>(promise: Promise<T>): Promise<T> => {
    let isOver = false
    const watched = promise.finally(() => (isOver = true))
    await until(() => isOver)
    return watched
  }
  const env = world.env(new ProcessRun('client'), world.random('client'))
  const endpoints = cluster.endpoints.map(address => `ws://${address}`)
  const db = new Client<string>({ env, net: new MemoryNet(cluster.memoryNetwork, env, 'client') }, endpoints, {})
  const statusOf = (id: string) => uploaders.get(id)!.status
  await until(() => cluster.leader !== null && statusOf(cluster.leader.id).restorableUpTo !== null)
  return {
    cluster,
    bucket,
    store: bucket.reader(env),
    clock,
    clockErrors,
    warnings,
    losses,
    db,
    uploaders,
    statusOf,
    until,
    end
  }
}
