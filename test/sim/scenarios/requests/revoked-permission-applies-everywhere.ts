// A revoked right ends at its position in the log, for pending commands at any node and for watches.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { Client } from '../../../../lib/client/kv-client.ts'
import { op } from '../../../../lib/client/txn/operations.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import { OracleStore } from '../../../../lib/sim/oracle/store.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { drainPromises } from '../../../../lib/sim/world/drain-promises.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Keys of each writer. */
const keysMax = 4

/** Root revokes and grants a right of eve while she writes at all nodes and one of them crashes. */
export async function scenario(): Promise<void> {
  for (let seed = 720; seed < 722; seed++) {
    const scene = new Scenario({ seed, nodes: 3, machine: keyValueMachines, syncMsMax: 3 })
    const { cluster } = scene
    const store = new OracleStore()
    cluster.checks.store = store
    await scene.elect()
    const settle = async <T>(call: Promise<T>): Promise<T> => {
      let isSettled = false
      const settled = (): void => void (isSettled = true)
      call.then(settled, settled)
      await drainPromises()
      await scene.until('IL5', 'a call has a result', () => isSettled)
      return await call
    }
    const connect = (process: number, token?: string): Client => {
      const caller = new SimulatedCaller(cluster, process)
      return new Client<string>(caller.parts, caller.endpoints, { timeout: 5_000, token })
    }

    const first = connect(1).auth
    for (const name of ['root', 'eve']) await settle(first.addUser(name, null))
    const tokens = [await settle(first.createToken('r', { user: 'root' })), '']
    tokens[1] = await settle(first.createToken('e', { user: 'eve' }))
    await settle(first.addRole('own'))
    await settle(first.grantPermission('own', 'readwrite', { prefix: 'a/' }))
    await settle(first.grantRole('eve', 'own'))
    await settle(first.grantRole('root', 'root'))
    await settle(first.enable())

    const root = connect(2, tokens[0])
    const run = { stops: false }
    let done = 0
    let denied = 0
    const write = async (process: number): Promise<void> => {
      const db = connect(process, tokens[1])
      for (let number = 0; !run.stops; number++) {
        const key = `a/${process}/${number % keysMax}`
        const calls = { put: db.put(key, 'x'), increment: db.increment(`${key}/n`), delete: db.delete(key) }
        const txn = db.txn().then(op.put(key, 'y')).commit()
        for (const result of await Promise.allSettled([...Object.values(calls), txn])) {
          if (result.status === 'fulfilled') done++
          else if (!(result.reason instanceof StrettoError)) throw result.reason
          else if (result.reason.code === 'PERMISSION_DENIED') denied++
        }
      }
    }
    const watch = async (process: number): Promise<void> => {
      const db = connect(process, tokens[1])
      while (!run.stops) {
        try {
          for await (const { revision, changes } of db.watch({ prefix: 'a/' })) {
            for (const { entry } of changes) store.users.watched('eve', entry.key, revision)
          }
        } catch (error) {
          if (!(error instanceof StrettoError)) throw error
        }
        await db.get('a/').catch(() => null)
      }
    }
    const failures: unknown[] = []
    for (const process of [3, 4, 5, 6]) write(process).catch((error: unknown) => failures.push(error))
    for (const process of [7, 8]) watch(process).catch((error: unknown) => failures.push(error))
    for (let turn = 0; turn < 6; turn++) {
      await scene.pass(150)
      if (turn === 2) cluster.leader?.crash('killed')
      await settle(root.auth.revokeRole('eve', 'own'))
      await settle(root.put('a/told', 'no reader'))
      await scene.pass(60)
      await settle(root.auth.grantRole('eve', 'own'))
      if (turn === 3) for (const node of cluster.nodes) if (node.node === null) node.start()
    }
    await scene.pass(200)
    run.stops = true
    if (failures.length > 0) throw failures[0]
    check(done > 50 && denied > 5, 'IL5', () => `${done} commands are done and ${denied} refused`)
  }
}
