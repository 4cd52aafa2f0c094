// Completes the options of a node with its id and its address, so that all nodes can share their options.
//
// The id is the one in the options, else the one in the data directory, else that of the listed member which runs on
// this machine. With a name in DNS the node may have to wait for its record, and answers health checks meanwhile.
//
// This wait cannot be a phase of `cluster/life-cycle/phases.ts`, because its result decides what that machine runs in:
// the id names the default data directory and must match the certificate, and the address is the one to listen at.
// `stretto recover`, `stretto snapshot restore` and a reload need the same result, and begin no life cycle.
import { resolve } from 'node:path'
import { usageError } from '../base/errors/usage-error.ts'
import type { FoundMember } from '../cluster/dns/dns-members.ts'
import { findOwnRecord, membersHere, type OwnRecordSources } from '../cluster/dns/own-record.ts'
import { parseCluster } from '../options/cluster-options.ts'
import type { DnsCluster } from '../options/dns-cluster.ts'
import {
  type GivenOptions,
  type OptionSources,
  readGivenOptions,
  type ServerOptions,
  serverOptionsOf
} from '../options/options.ts'
import type { NodeId } from '../raft/types.ts'
import { memberIn } from '../storage/files/directory-contents.ts'
import { type OpenWaitingLog, WaitingPort } from './http/waiting-port.ts'

interface NodeSources extends OptionSources, OwnRecordSources {
  /** What this node has found in DNS since the start of the process; absent if the options are read only once. */
  readonly foundClusters?: Map<string, FoundMember>
  /** Absent: the node waits without a log and without answering health checks. */
  readonly waitingLog?: OpenWaitingLog
  /** The option `cluster` must have a value. By default it must if its variable is set, even to an empty string. */
  readonly isClusterNamed?: boolean
}

/**
 * Returns the complete options of the node.
 * @throws UsageError for the first invalid option, or if DNS does not have this node in time
 */
export async function locateNode(sources: NodeSources): Promise<ServerOptions> {
  const given = await readGivenOptions(sources)
  const { dnsCluster } = given
  const own = dnsCluster === null ? { id: idInList(given) } : await findInDns(given, dnsCluster, sources)
  const options = await serverOptionsOf(given, own)
  const { isClusterNamed = sources.env['STRETTO_CLUSTER'] !== undefined } = sources
  const { id, advertise, join, dataDir } = options
  if (isClusterNamed && !given.values.has('cluster') && join.length === 0 && memberIn(dataDir) === null) {
    const remedy = `list all nodes, or write '${id}=${advertise}' if this is the only one`
    throw usageError`--cluster has no value, so each instance would found a cluster of its own: ${remedy}`
  }
  return options
}

/** Undefined if nothing determines the id. */
function idInList({ values, directory }: GivenOptions): NodeId | undefined {
  const cluster = parseCluster(values.get('cluster'))
  const dataDir = values.get('data-dir')
  const known = values.get('id') ?? (dataDir === undefined ? undefined : memberIn(resolve(directory, dataDir))?.id)
  if (known !== undefined || cluster === null) return known
  const listed = [...cluster].map(([id, address]) => ({ id, address }))
  const here = membersHere(listed, [values.get('advertise'), values.get('listen')])
  // Several nodes can run on one machine.
  return here.length === 1 ? here[0]!.id : undefined
}

async function findInDns(given: GivenOptions, cluster: DnsCluster, sources: NodeSources): Promise<FoundMember> {
  const { values, directory } = given
  const { foundClusters, waitingLog } = sources
  const [named, listen, advertise] = ['id', 'listen', 'advertise'].map(name => values.get(name))
  // At a reload, DNS may have changed.
  const asked = JSON.stringify([cluster, named, listen, advertise])
  const earlier = foundClusters?.get(asked)
  if (earlier !== undefined) return earlier

  const held = memberIn(resolve(directory, values.get('data-dir') ?? `stretto-data/${named ?? ''}`))?.id
  const id = named ?? held
  const hints = { id, isHeld: held !== undefined, addresses: [advertise, listen].filter(text => text !== undefined) }
  const port = waitingLog === undefined ? null : new WaitingPort(given, cluster, waitingLog)
  const own =
    id !== undefined && advertise !== undefined
      ? { id, address: advertise }
      : await findOwnRecord(cluster, hints, sources, async reason => port?.report(reason)).finally(() => port?.close())
  foundClusters?.set(asked, own)
  return own
}
