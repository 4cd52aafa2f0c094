// The process of an instance that runs the program of the recipes: it starts its store, uses `store.db` from the first
// moment on, exits on `ended`, and stops the store at SIGTERM. All of that is the production code of `lib/embedded/`.
import type { Env } from '../../../../lib/base/env.ts'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { sleep } from '../../../../lib/base/process/sleep.ts'
import type { Client } from '../../../../lib/client/kv-client.ts'
import type { LinkedServer } from '../../../../lib/embedded/controlled-server.ts'
import { HandoverServer } from '../../../../lib/embedded/handover/handover-server.ts'
import type { Visits } from '../../../../lib/embedded/handover/visits.ts'
import { openWhenFree } from '../../../../lib/embedded/start-once.ts'
import { EmbeddedStore, StoreClient } from '../../../../lib/embedded/store.ts'
import { ThreadedServer } from '../../../../lib/embedded/thread/threaded-server.ts'
import { WaitReport } from '../../../../lib/embedded/wait-report.ts'
import { MemoryNet } from '../../../../lib/network/memory-net.ts'
import type { ClientNet } from '../../../../lib/network/net.ts'
import { silentLog } from '../../../../lib/node/run/log.ts'
import type { ServerOptions } from '../../../../lib/options/options.ts'
import { clientPartsOf, otherEndpoints } from '../../../../lib/server/clients/own-node-net.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { ProcessRun } from '../../../../lib/sim/world/scheduler.ts'
import { SimServer, SimThread } from './embedded-node.ts'
import { type BackupTerms, openBucket } from './instance-backup.ts'
import { openShop, type Shop, type ShopRecord } from './shop.ts'

/** Makes a write of an application, so that a test can record it. */
export type RecordWrite = (db: Client, key: string, write: () => Promise<void>) => Promise<void>

export interface ApplicationParts {
  readonly node: SimNode
  /** Null without a continuous backup. */
  readonly backup: BackupTerms | null
  /** Resolves when the process has found its id and address. */
  readonly locate: (env: Env) => Promise<void>
  /** The addresses that the name of the cluster has for this machine now. */
  readonly lookUp: (env: Env) => () => Promise<readonly string[]>
  /** Null: the application makes calls only for its visitors. */
  readonly recordWrite: RecordWrite | null
  /** Null: the program has neither a worker nor a collection. */
  readonly shopRecord: ShopRecord | null
  /** How long the program awaits calls of the store before it listens; undefined if it listens first. */
  readonly startMs: number | undefined
  readonly log: (line: string) => void
}

/** What a watch of the number of visits has reported so far. */
export interface WatchedVisits {
  isReady: boolean
  visits: number
  error: Error | null
}

/** The calls of the recipe for one container wait this long. The others have the default. */
const isolatedTimeoutMs = 30_000
const firstRestMsMax = 300
const restMsMax = 4_000

export function applicationHostOf({ host }: SimNode): string {
  return `${host} as an application`
}

export class Application {
  /** Why the process has exited by itself; null if it has not. */
  exitReason: Error | null = null
  /** The number of its own calls that have succeeded. */
  answers = 0
  handovers = 0
  listens = false
  shop: Shop | null = null
  readonly #parts: ApplicationParts
  readonly #process: ProcessRun
  readonly #env: Env
  readonly #net: ClientNet
  readonly #options: ServerOptions
  readonly #opened: Promise<EmbeddedStore>
  #store: EmbeddedStore | null = null
  #server: SimServer | null = null
  #thread: SimThread | null = null
  #handover: HandoverServer | null = null
  #visits: Visits | null = null
  #openVisits = 0
  #isStopping = false
  #exited = (): void => {}
  readonly exited = new Promise<void>(resolve => (this.#exited = resolve))

  constructor(parts: ApplicationParts) {
    const { node } = parts
    const { world } = node.parts
    const host = applicationHostOf(node)
    this.#parts = parts
    this.#process = new ProcessRun(host)
    this.#env = world.env(this.#process, world.random(`${host} ${world.now}`))
    this.#net = this.#createNet()
    this.#options = { ...node.parts.options, id: node.id } as ServerOptions
    this.#opened = sleep(this.#env, 0)
      .then(() => this.#open())
      .then(store => this.#prepare(store))
    this.#opened
      .then(
        store => this.#work(store.db),
        (error: Error) => this.#exit(error)
      )
      .catch(node.parts.fail)
  }

  get isRunning(): boolean {
    return !this.#process.over
  }

  /** Its client has seen a state of some cluster, if only in the answer to a call that has failed. */
  get hasHadAnswer(): boolean {
    const { seenIndex = 0, seenRevision = 0 } =
      (this.#store?.db as StoreClient<string> | undefined)?.session.context ?? {}
    return seenIndex + seenRevision > 0
  }

  get pausesWorkers(): boolean {
    return (this.#store!.db as StoreClient<string>).session.workerControl!.paused.aborted
  }

  /** The node of the machine is that of this process, and not of an earlier one. */
  get hasNode(): boolean {
    return this.#server?.isRunning === true
  }

  /** Resolves with the number of the visit, as the recipes count them. */
  async visit(): Promise<number> {
    const response = { destroyed: false }
    this.#openVisits++
    try {
      const { db } = await this.#opened
      this.#visits?.requestBegan(response)
      return (await db.increment('visits')).value
    } finally {
      this.#openVisits--
      this.#visits?.requestEnded(response)
    }
  }

  /** Makes a further write as part of its start. */
  async migrate(): Promise<undefined> {
    await this.#store!.db.put('start', 'migrated')
  }

  /** Watches the number of visits: for a request that stays open, perhaps after a read, or in the background. */
  watch(purpose: 'stream' | 'stream after a read' | 'background'): WatchedVisits {
    const watched: WatchedVisits = { isReady: false, visits: 0, error: null }
    const response = { destroyed: false }
    const follow = async (): Promise<void> => {
      const { db } = await this.#opened
      if (purpose !== 'background') this.#visits?.requestBegan(response)
      if (purpose === 'stream after a read') await db.get('login')
      const watch = db.watch({ key: 'visits' })
      await watch.ready()
      watched.isReady = true
      for await (const { changes, reset } of watch) {
        if (reset) watched.visits = 0
        for (const { entry } of changes) watched.visits = Number(entry.value)
      }
    }
    follow().catch((error: Error) => {
      watched.error = error
      this.#visits?.requestEnded(response)
    })
    return watched
  }

  /** SIGTERM. The program has no handler for it until its store has started. */
  stop(): void {
    const store = this.#store
    this.#isStopping = true
    if (store === null) return this.kill('killed')
    const stop = async (): Promise<void> => {
      await sleep(this.#env, 0)
      if (this.shop !== null) await this.shop.stop()
      if (this.#handover !== null) await this.#handover.awaitReturn()
      for (let leftMs = 5_000; leftMs > 0 && this.#openVisits > 0; leftMs -= 50) await sleep(this.#env, 50)
      await store.stop()
    }
    const exit = (): void => this.kill('killed')
    stop().then(exit, exit)
  }

  kill(death: 'killed' | 'power'): void {
    if (this.#process.over) return
    const { node } = this.#parts
    this.#process.over = true
    if (this.hasNode) node.crash(death)
    if (death === 'killed') node.parts.memoryNetwork.kill(this.#process.name)
    else node.parts.memoryNetwork.powerOff(this.#process.name)
    this.#exited()
  }

  stall(ms: number): void {
    const { world } = this.#parts.node.parts
    this.#process.stalledUntil = Math.max(this.#process.stalledUntil, world.now + ms)
  }

  /** The thread of the node dies. False if the node has none now. */
  failThread(): boolean {
    const thread = this.#thread
    if (thread === null || !this.hasNode) return false
    this.#parts.node.crash('killed')
    this.#env.defer(() => thread.fail())
    return true
  }

  #exit(error: Error): void {
    if (!this.isRunning) return
    this.#parts.log(`exits: ${error.message}`)
    if (!this.#isStopping) this.exitReason = error
    this.kill('killed')
  }

  async #open(): Promise<EmbeddedStore> {
    const env = this.#env
    const options = this.#options
    const wait = new WaitReport('startStore')
    await this.#parts.locate(env)
    const store = await openWhenFree(env, {}, wait, async () => {
      const isIsolated = options.dnsCluster === null && options.cluster.size === 1 && this.#parts.backup !== null
      const handover = (this.#handover = isIsolated ? this.#createHandover() : null)
      const { server, links } = handover === null ? await this.#createThreaded() : { server: handover, links: handover }
      const [parts, own] = clientPartsOf(links, options, env)
      // The real network, and the host name and process id in the descriptions of locks, are not simulated.
      const { isLocal, dial } = parts.net
      const net = {
        isLocal: isLocal!,
        dial: (...call: Parameters<typeof dial>) => (isLocal!(call[0]) ? dial(...call) : this.#net.dial(...call))
      }
      const endpoints = [...own, ...otherEndpoints(links, options)]
      const db = new StoreClient<string>(
        { ...parts, net, origin: {} },
        endpoints,
        isIsolated ? { timeout: isolatedTimeoutMs } : {}
      )
      await server.start()
      handover?.serve(db.session)
      db.session.isOnEphemeralNode = options.ephemeral
      return new EmbeddedStore(server, db, wait, null)
    })
    return (this.#store = store.on('ended', error => this.#exit(error)))
  }

  /** What the program does before it listens. A call that fails ends the process. */
  async #prepare(store: EmbeddedStore): Promise<EmbeddedStore> {
    const { startMs, shopRecord } = this.#parts
    this.shop = shopRecord && openShop(store.db, this.#env, shopRecord)
    if (startMs !== undefined) {
      await store.db.put('start', 'begun')
      await sleep(this.#env, startMs)
      await store.db.put('start', 'complete')
    }
    this.listens = true
    return store
  }

  #createServer(): SimServer {
    return (this.#server = new SimServer(this.#parts.node, this.#env, this.#net))
  }

  async #createThreaded(): Promise<LinkedServer> {
    const server = await ThreadedServer.load({
      env: this.#env,
      options: this.#options,
      log: silentLog,
      createThread: ({ notify }) => (this.#thread = new SimThread(this.#createServer(), notify))
    })
    return { server, links: server }
  }

  #createHandover(): HandoverServer {
    const { node, backup, log } = this.#parts
    const env = this.#env
    const options = { ...this.#options, handoverInstance: env.random(0x1_0000_0000) }
    node.parts = { ...node.parts, options }
    const info = (_: object, text: string): void => {
      this.handovers++
      log(text)
    }
    return new HandoverServer(
      {
        env,
        log: { ...silentLog, info, warn: (_, text) => log(text) },
        options,
        listens: () => this.listens,
        open: signal => openBucket(backup!, env, signal, node.host),
        createServer: async () => this.#createServer().linked,
        watchVisitors: visits => (this.#visits = visits)
      },
      this.#createServer().linked
    )
  }

  /** A dial of the name of the cluster reaches one of its addresses. */
  #createNet(): ClientNet {
    const { node, lookUp } = this.#parts
    const env = this.#env
    const net = new MemoryNet(node.parts.memoryNetwork, env, this.#process.name)
    const resolve = lookUp(env)
    let listed: readonly string[] = []
    return {
      dial: (address, handler) => {
        const isName = address.startsWith(`${node.parts.options!.dnsCluster?.host}:`)
        if (isName) void resolve().then(found => (listed = found))
        const isResolved = isName && listed.length > 0
        return net.dial(isResolved ? address.replace(/^[^/]+/, listed[env.random(listed.length)]!) : address, handler)
      }
    }
  }

  /** Each increment has a key of its own, so any result but 1 shows a write that was applied twice. */
  async #work(db: Client): Promise<void> {
    const { recordWrite, node } = this.#parts
    const env = this.#env
    if (recordWrite === null) return
    while (!this.#isStopping) {
      const key = `${node.host} at ${node.parts.world.now}`
      const increment = async (): Promise<void> => {
        const { value } = await db.increment(key)
        check(value === 1, 'ID1', () => `a write of ${node.id} was applied ${value} times`)
      }
      const calls = [
        () => recordWrite(db, key, increment),
        () => recordWrite(db, key, increment),
        () => db.get(key),
        () => db.lock('job', { ttl: 10_000, wait: 0 }).then(lock => lock.release())
      ]
      try {
        await calls[env.random(calls.length)]!()
        this.answers++
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
      await sleep(env, env.random(this.answers > 0 ? restMsMax : firstRestMsMax))
    }
  }
}
