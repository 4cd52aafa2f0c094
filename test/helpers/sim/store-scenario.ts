// A directed scenario with the key-value store and its production client.
import { Client } from '../../../lib/client/kv-client.ts'
import { checkContents } from '../../../lib/sim/checks/replica-contents.ts'
import { keyValueMachines, type MakeMachine } from '../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { OracleStore } from '../../../lib/sim/oracle/store.ts'
import { SimulatedCaller } from '../../../lib/sim/workload/workload.ts'
import { drainPromises } from '../../../lib/sim/world/drain-promises.ts'
import { Scenario } from './scenario.ts'

export class StoreScenario extends Scenario {
  #clients = 0

  constructor(nodes: number, machine: MakeMachine = keyValueMachines) {
    super({ seed: 1, nodes, machine })
    this.cluster.checks.store = new OracleStore()
  }

  connect(node: SimNode): Client {
    return new Client<string>(new SimulatedCaller(this.cluster, ++this.#clients).parts, [node.parts.address], {})
  }

  /** Advances virtual time until the promise has settled. */
  async end<Result>(promise: Promise<Result>): Promise<Result> {
    let hasEnded = false
    void Promise.allSettled([promise]).then(() => (hasEnded = true))
    await drainPromises()
    await this.until('IL5', 'a call ends', () => hasEnded, 120_000)
    return await promise
  }

  async awaitRunning(node: SimNode): Promise<void> {
    await this.until('IL3', `${node.id} runs`, () => node.node?.run.hasEnded === false)
  }

  /** Afterwards the node has only what was durable. */
  async cutPower(node: SimNode): Promise<void> {
    node.crash('power')
    node.start()
    await this.awaitRunning(node)
  }

  /** Moves all applied writes of a node into its tables, so that later work has to read the disk. */
  async flush(node: SimNode): Promise<void> {
    node.limits.flushAfterMs = 1
    await this.pass(200)
    node.limits.flushAfterMs = node.usualLimits.flushAfterMs
  }

  /** Stops a follower, and writes until the logs of the `compacting` nodes lack its next entries. */
  async compactWithout(absent: SimNode, compacting: readonly SimNode[]): Promise<void> {
    const db = this.connect(this.cluster.leader!)
    await this.end(db.put('deleted', 'meanwhile'))
    await this.awaitConvergence()
    const { applied } = absent.node!
    absent.crash('killed')
    for (const { limits } of compacting) Object.assign(limits, { logBytesMax: 32_768, flushAfterMs: 50 })
    await this.end(db.delete('deleted'))
    for (const key of 'abcdef') await this.end(db.put(key, key.repeat(12_000)))
    await this.until('IX1', 'the logs are compacted', () => compacting.every(({ log }) => log!.base.index > applied))
  }

  /** Compares the entries of a node with those that the committed log leads to. */
  async checkContents(node: SimNode): Promise<void> {
    await this.awaitConvergence()
    await this.end(checkContents(node, this.cluster.checks.store!))
  }
}
