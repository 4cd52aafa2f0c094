// Starts nodes on loopback for a measurement, with temporary data directories.

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePorts, LocalCluster } from '../bin/support/cluster/local-cluster.ts'
import { exitCode } from '../bin/support/process/exit-code.ts'
import { makeCertificates } from '../lib/network/tls/directory.ts'
import { ownHosts } from '../lib/network/tls/files.ts'
import type { NodeStatus } from '../lib/node/status.ts'

export class TestCluster extends LocalCluster {
  readonly nodes: ReadonlyMap<string, string>
  readonly directory: string
  /** Number of elections won by the running nodes. */
  elections = 0
  readonly #remove = (): void => this.remove()

  private constructor(directory: string, nodes: ReadonlyMap<string, string>, certificates?: string) {
    const line = (_id: string, text: string): void => void (this.elections += text.includes('"role":"leader"') ? 1 : 0)
    // Other stores run in this session too, so all compete with their load generators on equal terms.
    super({ dataDir: directory, nodes, certificates, sharesSession: true, line, ended: () => {} })
    this.directory = directory
    this.nodes = nodes
    process.once('exit', this.#remove)
    // A script without handlers of its own would end without the event above.
    for (const signal of ['SIGINT', 'SIGTERM'] as const) {
      if (process.listenerCount(signal) === 0) process.once(signal, () => process.exit(exitCode.interrupted))
    }
  }

  /** Creates the cluster without starting it. */
  static async create(count = 3): Promise<TestCluster> {
    const ports = await freePorts(count)
    const nodes = new Map(ports.map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
    return new TestCluster(mkdtempSync(join(tmpdir(), 'stretto-bench-')), nodes)
  }

  /** Starts all nodes and waits until they serve. */
  static async begin(count = 3): Promise<TestCluster> {
    const cluster = await TestCluster.create(count)
    await cluster.start()
    return cluster
  }

  /** Starts all nodes with TLS, with certificates in `certs` of the directory. */
  static async beginWithTls(count = 3): Promise<TestCluster> {
    const { directory, nodes } = await TestCluster.create(count)
    const certificates = join(directory, 'certs')
    const hosts = new Map([...nodes.keys()].map(id => [id, ownHosts]))
    await makeCertificates(certificates, { nodes: hosts, clients: [], days: 1, renew: false })
    const cluster = new TestCluster(directory, nodes, certificates)
    await cluster.start()
    return cluster
  }

  async status(id: string): Promise<NodeStatus> {
    const answer = await fetch(`http://${this.nodes.get(id)!}/status`)
    return (await answer.json()) as NodeStatus
  }

  /** Kills these nodes and waits until their processes have ended. */
  async killAndWait(ids: readonly string[]): Promise<void> {
    const left = this.pids.length - ids.length
    for (const id of ids) this.kill(id)
    while (this.pids.length > left) await sleep(5)
  }

  /** Waits until the node is ready and has applied nearly all records that the leader has committed by now. */
  async awaitCaughtUp(id: string): Promise<void> {
    for (;;) {
      const status = await this.status(id).catch(() => null)
      const leader = status?.leader ?? null
      if (status !== null && leader !== null && status.ready) {
        const { commitIndex } = await this.status(leader)
        if (status.appliedIndex + recordsBehindMax >= commitIndex) return
      }
      await sleep(50)
    }
  }

  override async stop(): Promise<void> {
    await super.stop()
    this.remove()
  }

  /** Kills all nodes and deletes their data. */
  remove(): void {
    process.off('exit', this.#remove)
    this.killAll()
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** A node under load always lags by up to this many records. */
const recordsBehindMax = 1_000
