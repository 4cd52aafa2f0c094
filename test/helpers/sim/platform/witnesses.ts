// Clients that use whichever instance answers, as the applications in them do, and that never pause. They record what
// each cluster has acknowledged, and check that against what the manual promises.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { fewestVoters } from '../../../../lib/raft/membership.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import type { Fleet } from './fleet.ts'
import type { Instance } from './instance.ts'

interface Acknowledgement {
  readonly cluster: string
  readonly sentAt: number
  readonly at: number
  /** Every member had fewer than three voters, before and after the call. */
  readonly isSmall: boolean
}

interface Holding extends Acknowledgement {
  readonly token: number
  isHeld: () => boolean
}

const timeout = 4_000
const restMsMax = 900
const lockTtlMs = 10_000
/**
 * The manual says that a small cluster loses the writes of its last 10 s at most. A call may be on its way for longer.
 */
const lossMsMax = 10_000 + timeout

export class Witnesses {
  readonly #fleet: Fleet
  readonly #waitsForCopy: boolean
  readonly #writes = new Map<string, Acknowledgement>()
  /** For each cluster, its first acknowledged call, and its last one as a small cluster. In the order of the first. */
  readonly #clusters = new Map<string, { readonly firstAt: number; lastSentAt: number }>()
  #holding: Holding | null = null
  #callers = 0
  #isOver = false

  constructor(fleet: Fleet, waitsForCopy: boolean) {
    this.#fleet = fleet
    this.#waitsForCopy = waitsForCopy
    fleet.recordWrite = (db, key, write) => this.#record(db, key, write)
    for (const work of [this.#write, this.#write, this.#holdLock]) {
      const caller = new SimulatedCaller(fleet.cluster, ++this.#callers)
      this.#repeat(caller, work.bind(this)).catch((error: Error) => fleet.cluster.fail(error))
    }
  }

  get writes(): number {
    return this.#writes.size
  }

  end(): void {
    this.#isOver = true
  }

  /** Reads everything through the instance. @throws Violation if a write is lost that should not be */
  async checkWrites(instance: Instance): Promise<void> {
    const caller = new SimulatedCaller(this.#fleet.cluster, ++this.#callers)
    const db = new Client(caller.parts, [`ws://${instance.address}`], { timeout: 30_000 })
    const writes = [...this.#writes]
    const found = await Promise.all(writes.map(([key]) => db.get(key)))
    await db.close()
    for (const [at, [key, write]] of writes.entries()) {
      const reason = found[at] === null ? this.#reasonToKeep(write) : null
      check(
        reason === null,
        'ID9',
        () => `${key}, acknowledged by ${write.cluster} at ${Math.round(write.at)}, is lost ${reason}`
      )
    }
  }

  /** Null if the manual allows the loss of the write. */
  #reasonToKeep({ cluster, at, isSmall }: Acknowledgement): string | null {
    const { lastSentAt } = this.#clusters.get(cluster)!
    if (this.#fleet.bucket === null) return 'although a majority has kept its disks'
    if ((this.#fleet.disorderAt.get(cluster) ?? -1) < at - timeout) return 'although every member has ended with code 0'
    if (isSmall && this.#waitsForCopy) return 'in spite of --wait-for-backup'
    return isSmall && lastSentAt - at > lossMsMax
      ? `although the cluster has served until ${Math.round(lastSentAt)}`
      : null
  }

  /** Keeps a client until its instance is gone or a call fails, and then tries another instance. */
  async #repeat(caller: SimulatedCaller, work: (db: Client, caller: SimulatedCaller) => Promise<void>): Promise<void> {
    const { random } = caller
    while (!this.#isOver) {
      await caller.sleep(random.below(restMsMax))
      const running = this.#fleet.cluster.running
      if (running.length === 0) continue
      const { address } = running[random.below(running.length)]!.parts
      const db = new Client(caller.parts, [`ws://${address}`], { timeout })
      try {
        for (let calls = 1 + random.below(12); calls > 0 && !this.#isOver; calls--) {
          await work(db, caller)
          await caller.sleep(random.below(restMsMax))
        }
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
      void db.close()
    }
  }

  async #write(db: Client, { process }: SimulatedCaller): Promise<void> {
    const key = `write ${process} ${this.#fleet.cluster.world.now}`
    await this.#record(db, key, () => db.put(key, ''))
  }

  async #record(db: Client, key: string, write: () => Promise<unknown>): Promise<void> {
    const [, acknowledgement] = await this.#acknowledged(db, write)
    if (!this.#isOver) this.#writes.set(key, acknowledgement)
  }

  /** The holder does not wait for its release, so the next call competes with it, perhaps at another instance. */
  async #holdLock(_: Client, caller: SimulatedCaller): Promise<void> {
    const { running } = this.#fleet.cluster
    if (running.length === 0) return
    const { address } = running[caller.random.below(running.length)]!.parts
    const db = new Client(caller.parts, [`ws://${address}`], { timeout })
    const [lock, acknowledgement] = await this.#acknowledged(db, () =>
      db.lock('lock', { ttl: lockTtlMs, wait: 2_000 })
    ).catch((error: unknown) => {
      void db.close()
      throw error
    })
    const before = this.#holding
    const holding = { ...acknowledgement, token: lock.fencingToken, isHeld: () => !lock.signal.aborted }
    this.#holding = holding
    if (before !== null && (before.cluster === holding.cluster || ![before, holding].some(this.#mayOverlap))) {
      // A lock is a write too. If it may be lost with its cluster, only its fencing token protects the holder.
      const mayBeLost = before.cluster !== holding.cluster && this.#reasonToKeep(before) === null
      check(
        !before.isHeld() || mayBeLost,
        'IB3',
        () => `one lock has two holders, in ${before.cluster} and ${holding.cluster}`
      )
      check(holding.token > before.token, 'IB3', () => `the fencing token ${holding.token} follows ${before.token}`)
    }
    void caller.sleep(caller.random.below(6_000)).then(async () => {
      holding.isHeld = () => false
      await lock.release().catch(() => {})
      await db.close()
    })
  }

  async #acknowledged<T>(db: Client, call: () => Promise<T>): Promise<[T, Acknowledgement]> {
    const { world } = this.#fleet.cluster
    const [sentAt, wasSmall] = [world.now, this.#isSmall]
    const result = await call()
    const cluster = db.clusterId!
    const known = this.#clusters.get(cluster) ?? { firstAt: world.now, lastSentAt: 0 }
    const isSmall = wasSmall && this.#isSmall
    // A cluster that has grown to three voters serves without the bucket, whatever it has not uploaded before.
    if (isSmall) known.lastSentAt = Math.max(known.lastSentAt, sentAt)
    this.#clusters.set(cluster, known)
    const acknowledgement = { cluster, sentAt, at: world.now, isSmall }
    for (const [later, { firstAt }] of this.#mayOverlap(acknowledgement) ? [] : this.#clusters) {
      const text = (): string =>
        `${cluster} has acknowledged a call of ${Math.round(sentAt)}, after ${later} had served`
      check(firstAt <= known.firstAt || firstAt >= sentAt, 'IB3', text)
    }
    return [result, acknowledgement]
  }

  readonly #mayOverlap = ({ cluster, isSmall }: Acknowledgement): boolean =>
    !isSmall && this.#fleet.unseenClusters.has(cluster)

  get #isSmall(): boolean {
    return this.#fleet.cluster.running.every(({ node }) => fewestVoters(node!.raft.status.membership) < 3)
  }
}
