// Assembles the parts through which a process reaches its continuous backup. Every node uses the store directly, and
// tests that access with probes. An ephemeral node whose probes fail sends its requests through another node instead,
// which is called its relay.
import type { Env } from '../../base/env.ts'
import type { Net } from '../../network/net.ts'
import type { NodeRuntime } from '../../node/run/node-runtime.ts'
import { isVoter } from '../../raft/membership.ts'
import type { NodeId } from '../../raft/types.ts'
import type { PeerSecrets } from '../objects/secret-fingerprints.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import { BackupAccess } from './backup-access.ts'
import { LocationGuard } from './location-guard.ts'
import { introduceWhileLeaderless, Newcomers } from './newcomers.ts'
import { RelayClient } from './relay-client.ts'
import { relayIdentity } from './relay-messages.ts'
import { serveRelay } from './relay-server.ts'

/**
 * The network that a relay needs. Pass it only if peers must prove a secret or a certificate, because a relay lets them
 * use the credentials of this node.
 */
export interface RelayNetwork {
  /** The links between nodes. */
  readonly net: () => Net
  /** `host:port` of this node. */
  readonly address: string
  /** The addresses at which this node asks for admission. It is empty if `--cluster` lists this node. */
  readonly seeds: () => readonly string[]
  /** Resolves with `host:port` of the nodes that the options or DNS name. */
  readonly namedAddresses: () => Promise<readonly string[]>
}

export interface AccessParts {
  readonly env: Env
  readonly options: PeerSecrets & {
    readonly id: NodeId
    readonly ephemeral?: boolean
    readonly requirePreparedBackup?: boolean
  }
  /** Opens the store with the credentials and keys of this node. Its requests end when the signal aborts. */
  readonly open: (signal: AbortSignal) => ObjectStore
  readonly relay?: RelayNetwork | undefined
  readonly runtime: () => NodeRuntime | null
  readonly warn: (line: string) => void
  /** Aborts when the process has made its last request. */
  readonly signal: AbortSignal
}

interface AssembledAccess {
  readonly access: BackupAccess
  readonly guard: LocationGuard
  /** Opens the store for the other parts of the backup. Its calls go through the relay when necessary. */
  readonly open: AccessParts['open']
  /** Begins to accept the calls of other nodes. */
  readonly serve: () => void
}

export function assembleAccess(parts: AccessParts): AssembledAccess {
  const { env, options, relay, runtime, warn, signal } = parts
  const hasCluster = (): boolean => runtime() !== null
  const guard = new LocationGuard({ env, requiresPrepared: options.requirePreparedBackup === true, hasCluster })
  const store = guard.protect(parts.open(signal))
  const access: BackupAccess = new BackupAccess({ ...parts, store, probed: () => client?.onProbe(access.outcome!) })
  const openDirect = (until: AbortSignal): ObjectStore =>
    access.watch(until === signal ? store : guard.protect(parts.open(until)), until)
  let client: RelayClient | null = null
  if (relay === undefined || options.ephemeral !== true) return { access, guard, open: openDirect, serve: () => {} }
  const { net, address, seeds } = relay
  const newcomers = new Newcomers(env)
  const identity = relayIdentity(env, options)
  const others = (): string[] => {
    const members = runtime()?.node.raft.status.membership.members ?? []
    return [...newcomers.addresses, ...members.map(member => member.address)]
  }
  const voters = (): string[] => {
    const membership = runtime()?.node.raft.status.membership
    return membership?.members.filter(({ key }) => isVoter(membership, key)).map(member => member.address) ?? []
  }
  client = new RelayClient({
    net,
    identity,
    url: store.url,
    address,
    addresses: async () => [...(await relay.namedAddresses()), ...others()],
    hasCluster,
    warn,
    signal
  })
  return {
    access,
    guard,
    open: until => client.route(openDirect(until), until),
    serve: () => {
      serveRelay({ net: net(), address, identity, store: openDirect(signal), access, newcomers, others, signal })
      void introduceWhileLeaderless({
        net: net(),
        address,
        identity,
        seeds,
        voters,
        hasLeader: () => (runtime()?.node.raft.status.leader ?? null) !== null,
        signal
      })
    }
  }
}
