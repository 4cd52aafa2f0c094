// Other stores to compare with: how to start a node with durable settings, and which load generator to use.
import { existsSync, writeFileSync } from 'node:fs'
import { homedir } from 'node:os'
import { delimiter, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { launcherFile, rootDirectory } from '../../bin/launcher.ts'
import { nodeEnvironment } from '../../bin/support/cluster/local-cluster.ts'
import { UsageError } from '../../lib/base/usage-error.ts'

export const peerNames = ['etcd', 'etcd-api', 'nats', 'zookeeper', 'hashicorp', 'redis'] as const
export type PeerName = (typeof peerNames)[number]

/** The ports of one node on 127.0.0.1. */
export interface Ports {
  readonly client: number
  readonly peer: number
  readonly election: number
}

export interface PeerCommand {
  readonly file: string
  readonly args: readonly string[]
  /** Besides the environment of this process. */
  readonly env?: Readonly<Record<string, string>>
}

interface PeerKind {
  /** How many nodes run; 3 by default. */
  readonly nodesCount?: number
  /** A note for the report. */
  readonly remark: string
  /** The command that prints the version; absent if there is none. */
  readonly version?: () => PeerCommand
  /** Minimum warm-up: new processes of Java and of Node are slow at first. */
  readonly warmUpMsMin: number
  /** Workloads that the store does not support. */
  readonly lacks: readonly string[]
  /** The command that starts node `index` of three, with its own directory. */
  readonly node: (index: number, ports: readonly Ports[], directory: string) => PeerCommand
  /** The command of the load generator, without options. */
  readonly load: () => PeerCommand
}

/** The load generators of the replicated stores do not have these. */
const ofApplications: readonly string[] = ['lock', 'session', 'count', 'free-lock']

const javaArchive = '/usr/share/java/zookeeper.jar'

export const peerKinds: Readonly<Record<PeerName, PeerKind>> = {
  etcd: {
    remark:
      'etcd: every write is on the disk of a majority, reads are linearizable. Load by its Go client, one per connection',
    version: () => ({ file: findProgram('etcd'), args: ['--version'] }),
    warmUpMsMin: 0,
    lacks: ofApplications,
    node: etcdCommand,
    load: () => ({ file: built('load-etcd'), args: [] })
  },
  'etcd-api': {
    remark: "this store, called by etcd's Go client through etcd's API, one client per connection",
    warmUpMsMin: 3_000,
    lacks: [...ofApplications, 'gap'],
    node: (index, ports, directory) => {
      const cluster = ports.map(({ client }, at) => `n${at}=127.0.0.1:${client}`).join(',')
      const args = ['start', '--id', `n${index}`, '--cluster', cluster, '--data-dir', directory, '--etcd-api']
      return { file: process.execPath, args: [launcherFile, ...args], env: nodeEnvironment }
    },
    load: () => ({ file: built('load-etcd'), args: [] })
  },
  nats: {
    remark:
      'NATS KV, file storage: a write is not synced when it is acknowledged; reads are those of the leader of ' +
      'the stream, without a quorum; a watcher may miss what was overwritten. Load by its Go client',
    version: () => ({ file: findProgram('nats-server'), args: ['--version'] }),
    warmUpMsMin: 0,
    lacks: ofApplications,
    node: (index, ports, directory) => {
      const own = ports[index]!
      const routes = ports.map(({ peer }) => `nats://127.0.0.1:${peer}`).join(', ')
      const file = join(directory, 'nats.conf')
      writeFileSync(
        file,
        `server_name: n${index}\nlisten: 127.0.0.1:${own.client}\nmax_connections: 4096\n` +
          `jetstream { store_dir: "${directory}", max_mem: 512MB, max_file: 20GB }\n` +
          `cluster { name: peers, listen: 127.0.0.1:${own.peer}, routes: [ ${routes} ] }\n`
      )
      return { file: findProgram('nats-server'), args: ['-c', file] }
    },
    load: () => ({ file: built('load-nats'), args: [] })
  },
  zookeeper: {
    remark:
      'ZooKeeper: every write is synced on a majority (forceSync); a read is a sync and a getData of the same session, which ' +
      'asks the leader but no quorum. Load by its asynchronous Java client, one session per connection',
    warmUpMsMin: 3_000,
    lacks: [...ofApplications, 'watch'],
    node: (index, ports, directory) => {
      const servers = ports.map(({ peer, election }, at) => `server.${at + 1}=127.0.0.1:${peer}:${election}\n`)
      const file = join(directory, 'zoo.cfg')
      writeFileSync(join(directory, 'myid'), String(index + 1))
      writeFileSync(
        file,
        `tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir=${directory}\nclientPort=${ports[index]!.client}\n` +
          `clientPortAddress=127.0.0.1\nmaxClientCnxns=0\nadmin.enableServer=false\n4lw.commands.whitelist=srvr\n` +
          servers.join('')
      )
      const main = 'org.apache.zookeeper.server.quorum.QuorumPeerMain'
      return { file: findProgram('java'), args: ['-Xmx1000m', '-cp', archive(), main, file] }
    },
    load: () => {
      // biome-ignore format: an option and its value on one line
      const args = ['-Xmx1000m', '-XX:+UseSerialGC', '-cp', `${built('java')}:${archive()}`, 'Load']
      return { file: findProgram('java'), args }
    }
  },
  hashicorp: {
    remark:
      'hashicorp/raft under a small key-value server of this repository, in its default configuration: every write is synced ' +
      'on a majority, a read asks a quorum (VerifyLeader). Load by a Go client that knows the leader',
    warmUpMsMin: 0,
    lacks: [...ofApplications, 'watch', 'range100', 'range1000'],
    node: (index, ports, directory) => {
      const [clients, peers] = (['client', 'peer'] as const).map(of =>
        ports.map(each => `127.0.0.1:${each[of]}`).join()
      )
      return { file: built('hashicorpd'), args: [String(index), directory, clients!, peers!] }
    },
    load: () => ({ file: built('load-hashicorp'), args: [] })
  },
  redis: {
    nodesCount: 1,
    remark:
      'Redis: one server without a replica, every write synced (appendfsync always). Load by ioredis in a process of Node, as ours',
    version: () => ({ file: findProgram('redis-server'), args: ['--version'] }),
    warmUpMsMin: 0,
    lacks: ['watch', 'lock', 'gap', 'range100', 'range1000'],
    node: (_index, [own], directory) => {
      // biome-ignore format: an option and its value on one line
      const args = [
        '--port', String(own!.client), '--bind', '127.0.0.1', '--dir', directory,
        '--appendonly', 'yes', '--appendfsync', 'always', '--save', ''
      ]
      return { file: findProgram('redis-server'), args }
    },
    load: () => {
      const [file, loader] = ['bench/peers/redis-load.ts', 'node_modules/tsx/dist/loader.mjs'].map(
        path => new URL(path, rootDirectory)
      ) as [URL, URL]
      if (!existsSync(file)) throw new UsageError('redis is measured in a clone of the repository only')
      return { file: process.execPath, args: ['--import', loader.href, fileURLToPath(file)] }
    }
  }
}

interface EtcdPorts extends Omit<Ports, 'election'> {
  /** The port of a proxy through which the other members reach `peer`. */
  readonly advertisedPeer?: number
}

export function etcdCommand(index: number, ports: readonly EtcdPorts[], directory: string): PeerCommand {
  const own = ports[index]!
  const peerUrls = ports.map(({ peer, advertisedPeer = peer }) => `http://127.0.0.1:${advertisedPeer}`)
  const members = peerUrls.map((url, at) => `n${at}=${url}`).join(',')
  // biome-ignore format: an option and its value on one line
  const args = [
    '--name', `n${index}`, '--data-dir', directory,
    '--listen-client-urls', `http://127.0.0.1:${own.client}`, '--advertise-client-urls', `http://127.0.0.1:${own.client}`,
    '--listen-peer-urls', `http://127.0.0.1:${own.peer}`, '--initial-advertise-peer-urls', peerUrls[index]!,
    '--initial-cluster', members, '--initial-cluster-state', 'new',
    '--quota-backend-bytes', '8589934592', '--log-level', 'error', '--logger', 'zap'
  ]
  return { file: findProgram('etcd'), args }
}

/** @throws UsageError with the advice */
export function findProgram(
  program: string,
  advice = 'see bench/peers/README.md',
  otherDirectories: readonly string[] = []
): string {
  const directories = [
    join(peersDirectory(), 'bin'),
    ...(process.env['PATH'] ?? '').split(delimiter),
    '/usr/sbin',
    '/usr/local/bin',
    ...otherDirectories
  ]
  const found = directories.map(directory => join(directory, program)).find(file => existsSync(file))
  if (found === undefined) throw new UsageError(`${program} is not installed; ${advice}`)
  return found
}

/** The ZooKeeper archive of Debian, which refers to its dependencies. */
function archive(): string {
  if (!existsSync(javaArchive)) throw new UsageError('ZooKeeper is not installed; see bench/peers/README.md')
  return javaArchive
}

function peersDirectory(): string {
  return process.env['STRETTO_PEERS'] ?? join(homedir(), '.cache', 'stretto-peers')
}

/** @throws UsageError */
function built(name: string): string {
  const file = join(peersDirectory(), name)
  if (!existsSync(file)) throw new UsageError(`${name} is not built; run bench/peers/setup.sh`)
  return file
}
