// Starts PostgreSQL: a primary in the first zone, and a synchronous standby in each other one.
import { randomUUID } from 'node:crypto'
import { chownSync, existsSync, readdirSync, realpathSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type * as Pg from 'pg'
import type { ProgramOptions, Testbed } from '../runner/testbed.ts'
import type { Starter } from '../runner/workload.ts'
import { zoneCount } from '../runner/zones.ts'
import { findClient, findProgram, loadPackage } from './packages.ts'
import type { StartedStore } from './started-store.ts'

export interface PostgresSettings {
  readonly kind: 'postgres'
  readonly port: number
  readonly password: string
  readonly isBesidePrimary: boolean
  /** Gives the statements names, so that the server parses each of them once for a connection. */
  readonly prepares: boolean
}

/** The user, and also the database. */
const postgresUser = 'postgres'

/** PostgreSQL refuses to run as root, so root runs it as `nobody`. */
const nobody = { uid: 65_534, gid: 65_534 }

/** `schema` creates the tables. @throws UsageError if PostgreSQL or its client is not installed */
export function postgresStarter(
  schema: string,
  { prepares, servers = zoneCount }: { readonly prepares: boolean; readonly servers?: number }
): Starter<StartedStore<PostgresSettings>> {
  const programs = findPostgres()
  findClient('pg')
  return async (testbed, zones) => {
    const cluster = new PostgresCluster(testbed, programs)
    await cluster.initialize()
    const primary = (await zones.newPorts(1))[0]!
    const serverPids = [await cluster.startPrimary(primary.local, { hasStandbys: servers > 1 })]
    for (let zone = 1; zone < servers; zone++) {
      const { local } = (await zones.newPorts(1))[0]!
      serverPids.push(await cluster.startStandby(zone, local, primary.remote))
    }
    await cluster.query(primary.local, schema)
    return {
      description:
        `PostgreSQL ${await cluster.version()}, with ${servers === 1 ? 'no standby' : 'two synchronous standbys'}, ` +
        `and the client pg ${prepares ? 'with' : 'without'} prepared statements`,
      serverPids,
      settings: Array.from({ length: zoneCount }, (_, zone) => ({
        kind: 'postgres',
        port: zone === 0 ? primary.local : primary.remote,
        password: cluster.password,
        isBesidePrimary: zone === 0,
        prepares
      }))
    }
  }
}

/** Connects an instance to the primary, with the default of `pg`: up to ten connections. */
export function openPool({ port, password }: PostgresSettings, options: Pg.PoolConfig = {}): Pg.Pool {
  const { Pool } = loadPackage(findClient('pg')) as typeof Pg
  const login = { user: postgresUser, database: postgresUser, password }
  // The connections stay open while other stores have their turns.
  const pool = new Pool({ host: '127.0.0.1', port, ...login, idleTimeoutMillis: 0, ...options })
  // The pool replaces an idle connection that has failed. If the server has ended, the next call reports it.
  pool.on('error', () => {})
  return pool
}

/** Returns the directory of PostgreSQL's programs. @throws UsageError if it is not installed */
function findPostgres(): string {
  const server = findProgram('postgres', debianDirectories())
  return dirname(realpathSync(server))
}

/** Debian keeps the servers out of PATH, in a directory for each version. The newest comes first. */
function debianDirectories(): string[] {
  const root = '/usr/lib/postgresql'
  const versions = existsSync(root) ? readdirSync(root) : []
  return versions.toSorted((a, b) => Number(b) - Number(a)).map(version => join(root, version, 'bin'))
}

/** A primary and its standbys, in the directories of a testbed. */
class PostgresCluster {
  /** Without a password, any user of this machine could run programs through the server. */
  readonly password = randomUUID()
  readonly #testbed: Testbed
  readonly #programs: string
  readonly #options: ProgramOptions

  constructor(testbed: Testbed, programs: string) {
    this.#testbed = testbed
    this.#programs = programs
    const cwd = testbed.newDirectory()
    const passwordFile = join(cwd, 'password')
    writeFileSync(passwordFile, this.password)
    const isRoot = process.getuid?.() === 0
    if (isRoot) for (const path of [passwordFile, cwd]) chownSync(path, nobody.uid, nobody.gid)
    // At SIGQUIT, a server ends its own children and frees its shared memory.
    this.#options = { cwd, stopSignal: 'SIGQUIT', ...(isRoot && nobody) }
  }

  async version(): Promise<string> {
    return /\d[\w.]*/.exec(await this.#run('postgres', ['--version']))![0]
  }

  async initialize(): Promise<void> {
    const login = [`--username=${postgresUser}`, '--auth=scram-sha-256', '--pwfile=password']
    await this.#run('initdb', ['--pgdata=primary', '--locale=C', '--encoding=UTF8', ...login])
  }

  /** A commit waits for either standby, so it is on two of three disks, as with Raft. */
  startPrimary(port: number, { hasStandbys = true } = {}): Promise<number> {
    const isReady = async () => (await this.query(port, 'select 1')) === '1'
    return this.#serve('primary', port, hasStandbys ? ['--synchronous_standby_names=ANY 1 (*)'] : [], isReady)
  }

  /** Waits until the primary counts `number` standbys towards its quorum. */
  async startStandby(number: number, port: number, primaryPort: number): Promise<number> {
    const data = `standby-${number}`
    await this.#run('pg_basebackup', [
      `--pgdata=${data}`,
      `--port=${primaryPort}`,
      '--write-recovery-conf',
      '--checkpoint=fast'
    ])
    const count = `select count(*) from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'`
    return await this.#serve(data, port, [], async () => Number(await this.query(primaryPort, count)) === number)
  }

  query(port: number, sql: string): Promise<string> {
    return this.#run('psql', [`--port=${port}`, '--no-psqlrc', '--tuples-only', `--command=${sql}`])
  }

  async #serve(
    data: string,
    port: number,
    settings: readonly string[],
    isReady: () => Promise<boolean>
  ): Promise<number> {
    const args = [
      '-D',
      data,
      '--listen_addresses=127.0.0.1',
      `--port=${port}`,
      '--unix_socket_directories=',
      ...settings
    ]
    const command = { file: join(this.#programs, 'postgres'), args }
    return (await this.#testbed.startServer(command, isReady, this.#options)).pid!
  }

  #run(program: string, args: readonly string[]): Promise<string> {
    const env = { PGHOST: '127.0.0.1', PGUSER: postgresUser, PGPASSWORD: this.password }
    return this.#testbed.run({ file: join(this.#programs, program), args, env }, this.#options)
  }
}
