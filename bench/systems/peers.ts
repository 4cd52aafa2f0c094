// The key-value stores to compare with: how to start a server with durable settings, and which load generator it has.
import { existsSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { launcherFile } from '../../bin/launcher.ts'
import { nodeEnvironment } from '../../bin/support/cluster/local-cluster.ts'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import type { ProgramCommand } from '../runner/testbed.ts'
import { loopbackAddress, type ZonePort } from '../runner/zones.ts'
import { findCompiled, findProgram } from './packages.ts'

/** The ports of one server. */
export type PeerPorts = Readonly<Record<'client' | 'peer' | 'election', ZonePort>>

export interface Peer {
  /** What a write and a read mean, and where the load comes from. */
  readonly remark: string
  /** The server prints its version when it gets `--version`. */
  readonly hasVersion?: boolean
  readonly isSingleServer?: boolean
  /** Its client gets all addresses, and always calls the leader. */
  readonly followsLeader?: boolean
  /** Shortens the turns of a failover, if its elections are quick. */
  readonly failoverTurnMs?: number
  /** The flags that it cannot follow. A delay needs servers that can be reached through a proxy. */
  readonly lacks?: readonly ('delay' | 'rate')[]
  /** A load generator in Java is a new process in each turn, and slow at first. */
  readonly leadInMsMin?: number
  /** @throws UsageError if it is not installed */
  findServer(): string
  argumentsOf(index: number, ports: readonly PeerPorts[], directory: string): string[]
  readonly env?: Readonly<Record<string, string>>
  /** The load generator, without its options. Redis has none, because its usual client runs in Node. */
  findLoad?(): ProgramCommand
}

const compiledLoad = (name: string) => (): ProgramCommand => ({ file: findCompiled(`load-${name}`), args: [] })
const urlOf = (port: number): string => `http://${loopbackAddress(port)}`

export const keyValuePeers: Readonly<Record<string, Peer>> = {
  etcd: {
    remark: 'three members that sync each write, linearizable reads, and its Go client',
    hasVersion: true,
    failoverTurnMs: 4_000,
    findServer: () => findProgram('etcd'),
    argumentsOf(index, ports, directory) {
      const { client, peer } = ports[index]!
      // biome-ignore format: an option and its value on one line
      return [
        '--name', `n${index}`, '--data-dir', directory,
        '--listen-client-urls', urlOf(client.local), '--advertise-client-urls', urlOf(client.remote),
        '--listen-peer-urls', urlOf(peer.local), '--initial-advertise-peer-urls', urlOf(peer.remote),
        '--initial-cluster', ports.map((each, at) => `n${at}=${urlOf(each.peer.remote)}`).join(),
        '--quota-backend-bytes', '8589934592', '--log-level', 'error', '--logger', 'zap'
      ]
    },
    findLoad: compiledLoad('etcd')
  },
  'etcd-api': {
    remark: "three nodes of stretto, which etcd's Go client calls through etcd's API",
    findServer: () => process.execPath,
    // biome-ignore format: an option and its value on one line
    argumentsOf: (index, ports, directory) => [
      launcherFile, 'start', '--id', `n${index}`, '--data-dir', directory, '--etcd-api', '--ballast', '0',
      '--listen', loopbackAddress(ports[index]!.client.local),
      '--cluster', ports.map(({ client }, at) => `n${at}=${loopbackAddress(client.remote)}`).join()
    ],
    env: nodeEnvironment,
    findLoad: compiledLoad('etcd')
  },
  nats: {
    remark: 'three servers that acknowledge a write before its sync, reads without a quorum, and its Go client',
    hasVersion: true,
    lacks: ['delay'],
    findServer: () => findProgram('nats-server'),
    argumentsOf(index, ports, directory) {
      const { client, peer } = ports[index]!
      const routes = ports.map(each => `nats://${loopbackAddress(each.peer.local)}`).join(', ')
      const file = join(directory, 'nats.conf')
      writeFileSync(
        file,
        `server_name: n${index}\nlisten: ${loopbackAddress(client.local)}\nmax_connections: 4096\n` +
          `jetstream { store_dir: "${directory}", max_mem: 512MB, max_file: 20GB }\n` +
          `cluster { name: peers, listen: ${loopbackAddress(peer.local)}, routes: [ ${routes} ] }\n`
      )
      return ['-c', file]
    },
    findLoad: compiledLoad('nats')
  },
  zookeeper: {
    remark: 'three servers that sync each write, reads that ask the leader but no quorum, and its Java client',
    lacks: ['delay', 'rate'],
    leadInMsMin: 3_000,
    findServer: () => findProgram('java'),
    argumentsOf(index, ports, directory) {
      const servers = ports.map(
        ({ peer, election }, at) => `server.${at + 1}=127.0.0.1:${peer.local}:${election.local}\n`
      )
      const file = join(directory, 'zoo.cfg')
      writeFileSync(join(directory, 'myid'), String(index + 1))
      writeFileSync(
        file,
        `tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=${directory}\nclientPort=${ports[index]!.client.local}\n` +
          `clientPortAddress=127.0.0.1\nmaxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=srvr\n` +
          servers.join('')
      )
      return ['-Xmx1000m', '-cp', findZooKeeper(), 'org.apache.zookeeper.server.quorum.QuorumPeerMain', file]
    },
    findLoad: () => ({
      file: findProgram('java'),
      args: ['-Xmx1000m', '-XX:+UseSerialGC', '-cp', `${findCompiled('java')}:${findZooKeeper()}`, 'Load']
    })
  },
  hashicorp: {
    remark: 'three small servers on hashicorp/raft that sync each write, reads that ask a quorum, and a Go client',
    lacks: ['delay'],
    followsLeader: true,
    findServer: () => findCompiled('hashicorpd'),
    argumentsOf(index, ports, directory) {
      const addresses = (kind: keyof PeerPorts): string => ports.map(each => loopbackAddress(each[kind].local)).join()
      return [String(index), directory, addresses('client'), addresses('peer')]
    },
    findLoad: compiledLoad('hashicorp')
  },
  redis: {
    remark: 'one server without a replica that syncs each write, and the client ioredis',
    hasVersion: true,
    isSingleServer: true,
    findServer: () => findProgram('redis-server'),
    // biome-ignore format: an option and its value on one line
    argumentsOf: (_index, [own], directory) => [
      '--port', String(own!.client.local), '--bind', '127.0.0.1', '--dir', directory,
      '--appendonly', 'yes', '--appendfsync', 'always', '--save', ''
    ]
  }
}

/** Returns Debian's archive, which refers to its dependencies. @throws UsageError */
function findZooKeeper(): string {
  const archive = '/usr/share/java/zookeeper.jar'
  if (!existsSync(archive)) throw new UsageError('ZooKeeper is not installed: run bench/peers/setup.sh')
  return archive
}
