// What `stretto status` and `stretto wait-ready` tell an operator about simulated nodes. Only HTTP is replaced.
import { leaderViewIn, votersText } from '../../../bin/commands/status.ts'
import { obstacleIn } from '../../../bin/commands/wait-ready.ts'
import type { NodeHttp } from '../../../bin/support/cluster/node-http.ts'
import { gatherReports, type NodeStatusReport } from '../../../bin/support/cluster/node-reports.ts'
import { buildStatus } from '../../../lib/cluster/build-status.ts'
import type { NodeStatus } from '../../../lib/node/status.ts'
import type { ServerOptions } from '../../../lib/options/options.ts'
import { spaceOf } from '../../../lib/sim/disk/disk-settings.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'

/** The answer to `/status`; null if no process runs. */
export function statusOf({ supervisor, disk, parts, priority }: SimNode): NodeStatus | null {
  if (supervisor === null) return null
  const { id, runtime, reasons, placementReason, servesAsClient, phase, founders, otherClusters } = supervisor
  return buildStatus({
    id,
    runtime,
    reasons,
    placementReason,
    servesAsClient,
    phase: phase.name,
    founders,
    otherClusters,
    revision: 0,
    compactedRevision: 0,
    stateBytes: 0,
    uptimeMs: 0,
    version: '0',
    options: { priority, zone: null, ...parts.options } as ServerOptions,
    space: { level: disk.settings.space, space: spaceOf(disk.settings, parts.world.now) },
    certificateExpiresAt: null,
    backup: null
  })
}

/** Runs the commands against `nodes`, with the addresses of `asked` in `--endpoints`. */
export function commandsAt(nodes: readonly SimNode[], asked: readonly SimNode[]) {
  const endpoints = asked.map(({ parts }) => parts.address)
  const getJson = async (endpoint: string): Promise<unknown> => {
    const node = nodes.find(({ parts, supervisor }) => parts.address === endpoint && supervisor !== null)
    if (node === undefined) throw new Error('the connection is refused')
    return statusOf(node)
  }
  const reports = (): Promise<NodeStatusReport[]> =>
    gatherReports({ endpoints, getJson } as unknown as NodeHttp, 1_000, true)
  return {
    /** The verdict in the first line of `stretto status`. */
    status: async (): Promise<string> => {
      const all = await reports()
      const leader = leaderViewIn(all)
      return leader === null ? 'no leader' : votersText(leader, all)
    },
    /** Why `stretto wait-ready` does not pass; null if it does. */
    waitReady: async (): Promise<string | null> => obstacleIn(await reports(), endpoints)
  }
}
