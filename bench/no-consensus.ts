// The no-consensus baseline: three processes with the packages, formats and state machine of the product, but
// without consensus. The difference to the product is the cost of consensus and its checks. The baseline batches
// requests by event loop turns as the product does: answering earlier would mean smaller batches and a higher
// cost for each request.
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { launcherFile } from '../bin/launcher.ts'
import { nodeEnvironment } from '../bin/support/cluster/local-cluster.ts'
import { killAll, pidsOf } from './processes.ts'

export type NoConsensusRole =
  | { readonly role: 'follower'; readonly log: string; readonly state: string }
  | { readonly role: 'leader'; readonly log: string; readonly state: string; readonly followers: readonly string[] }
  | { readonly role: 'bare'; readonly file: string; readonly others: readonly string[] }

/** Processes with a role each, and a temporary directory for their files. They run until `stop`. */
export class BaselineProcesses {
  readonly #directory = mkdtempSync(join(tmpdir(), 'stretto-ceiling-'))
  readonly #children: ChildProcess[] = []

  get pids(): number[] {
    return pidsOf(this.#children)
  }

  async stop(): Promise<void> {
    await killAll(this.#children)
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 })
  }

  /** Starts a process and returns its port. */
  async spawn(roleIn: (directory: string) => NoConsensusRole): Promise<number> {
    const child = spawn(process.execPath, [launcherFile, 'bench-ceiling'], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
      env: { ...nodeEnvironment, ...process.env }
    })
    this.#children.push(child)
    const ended = once(child, 'close').then(() =>
      Promise.reject(new Error('a process of the no-consensus baseline has ended'))
    )
    ended.catch(() => {})
    child.send(roleIn(this.#directory))
    const [port] = (await Promise.race([once(child, 'message'), ended])) as [number]
    return port
  }
}

/** A leader and two followers that run until `stop`. */
export class NoConsensusCluster {
  readonly #processes = new BaselineProcesses()
  #endpoint = ''

  static async start(): Promise<NoConsensusCluster> {
    const baseline = new NoConsensusCluster()
    try {
      const followers = [await baseline.#spawn(0, null), await baseline.#spawn(1, null)]
      baseline.#endpoint = await baseline.#spawn(2, followers)
      return baseline
    } catch (error) {
      await baseline.stop()
      throw error
    }
  }

  get endpoints(): string[] {
    return [this.#endpoint]
  }

  get pids(): number[] {
    return this.#processes.pids
  }

  async stop(): Promise<void> {
    await this.#processes.stop()
  }

  /** Starts a follower, or the leader of these followers, and returns its address. */
  async #spawn(number: number, followers: readonly string[] | null): Promise<string> {
    const port = await this.#processes.spawn(directory => {
      const directories = { log: join(directory, `log-${number}`), state: join(directory, `state-${number}`) }
      return followers === null ? { role: 'follower', ...directories } : { role: 'leader', ...directories, followers }
    })
    return `127.0.0.1:${port}`
  }
}
