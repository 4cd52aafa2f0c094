// Runs the shop of the scenarios `pages` and `busy`: three instances of a web application, each with a node or with a
// connection to one Redis server.
import { type ChildProcess, spawn } from 'node:child_process'
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { rootDirectory } from '../../bin/launcher.ts'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { UsageError } from '../../lib/base/usage-error.ts'
import { killAll, pidsOf } from '../processes.ts'

/** Where the shop keeps its sessions. */
export type SessionBackend =
  | { readonly system: 'stretto'; readonly thread: boolean }
  | { readonly system: 'redis'; readonly address: string; readonly pids: readonly number[] }

/** `render`: stay 90 % busy until the next order. `rest`: only serve requests. */
export type InstanceOrder = { readonly kind: 'render' | 'rest' } | { readonly kind: 'block'; readonly ms: number }

export interface InstanceState {
  readonly port: number
  readonly isLeader: boolean
  readonly term: number
  readonly rssBytes: number
}

const ids = ['n1', 'n2', 'n3']

/** The program of an instance. It needs Express, which the package does not install. @throws UsageError */
export function findShopProgram(): string {
  const file = new URL('bench/shop/instance.mjs', rootDirectory)
  if (!existsSync(file)) throw new UsageError('the workloads pages and busy run only in a clone of the repository')
  return fileURLToPath(file)
}

export class Shop {
  readonly #directory = mkdtempSync(join(tmpdir(), 'stretto-shop-'))
  readonly #children: ChildProcess[] = []
  readonly #remove = (): void => {
    for (const child of this.#children) child.kill('SIGKILL')
    rmSync(this.#directory, { recursive: true, force: true, maxRetries: 5 })
  }

  /** Starts a shop for `measure`, and removes it afterwards, also if the benchmark is interrupted. */
  static async use<Result>(backend: SessionBackend, measure: (shop: Shop) => Promise<Result>): Promise<Result> {
    const shop = new Shop()
    process.once('exit', shop.#remove)
    try {
      await shop.#start(backend)
      return await measure(shop)
    } finally {
      await killAll(shop.#children)
      shop.#remove()
      process.off('exit', shop.#remove)
    }
  }

  get pids(): number[] {
    return pidsOf(this.#children)
  }

  /** Resolves when the instance at this place has carried out the order. */
  order(index: number, order: InstanceOrder): Promise<InstanceState> {
    const child = this.#children[index]!
    child.send(order, () => {})
    return nextStateOf(child)
  }

  orderAll(order: InstanceOrder): Promise<InstanceState[]> {
    return Promise.all(ids.map((_, index) => this.order(index, order)))
  }

  async #start(backend: SessionBackend): Promise<void> {
    const program = findShopProgram()
    const ports = await freePorts(ids.length)
    const cluster = Object.fromEntries(ids.map((id, index) => [id, `127.0.0.1:${ports[index]}`]))
    for (const id of ids) {
      const options =
        backend.system === 'redis'
          ? { redis: backend.address }
          : { id, cluster, dataDir: join(this.#directory, id), ballast: '0', thread: backend.thread }
      const args = [program, JSON.stringify(options)]
      this.#children.push(spawn(process.execPath, args, { stdio: ['ignore', 'ignore', 'inherit', 'ipc'] }))
    }
    await Promise.all(this.#children.map(nextStateOf))
  }
}

function nextStateOf(child: ChildProcess): Promise<InstanceState> {
  return new Promise((resolve, reject) => {
    const fail = (): void => reject(new Error('an instance of the shop has ended'))
    if (!child.connected) return fail()
    child.once('exit', fail).once('message', state => {
      child.off('exit', fail)
      resolve(state as InstanceState)
    })
  })
}
