// Chains of undos, in which each takes back the one before it, so that a record goes and returns several times.
//
// The rule: an undo sets a counter back exactly if none of the later records exists when it decides. It must not matter
// how long the chains are, or whether they grow before that undo or while it runs.
import { Random } from '../../lib/base/random.ts'
import { op } from '../../lib/client/client.ts'
import { check } from '../../lib/sim/oracle/violation.ts'
import { pick } from '../sim/collections/records.ts'
import { startUndoTest } from './simulated-undo.ts'

interface Chain {
  readonly key: string
  exists: boolean
  /** The revisions of the put, or of the newest undo. */
  span: { readonly after: number; readonly until: number }
}

/** Returns the number of rounds in which the counter had to stay. */
export async function checkChainProperty(seed: number, rounds: number): Promise<number> {
  const random = new Random(seed, 'chains')
  const { sim, db, undo, commit } = await startUndoTest()
  const revision = async (): Promise<number> => (await db.read('any')).revision
  const expectKey = async (key: string, exists: boolean): Promise<void> => {
    const entry = await sim.end(db.get(key))
    check((entry !== null) === exists, 'IF4', () => `seed ${seed}: ${key} ${exists ? 'is missing' : 'still exists'}`)
  }
  const extend = async (chains: readonly Chain[]): Promise<void> => {
    for (let count = random.below(4); count > 0; count--) {
      const chain = pick(random, chains)
      const after = await revision()
      await undo.start({ prefix: '', ...chain.span }).result
      chain.span = { after, until: await revision() }
      chain.exists = !chain.exists
    }
  }

  let keptCounters = 0
  for (let round = 0; round < rounds; round++) {
    const prefix = `${round}/`
    const after = (await commit(op.add(`${prefix}ids`))) - 1
    // The first batch takes back only this write, so the counter is decided after the first commit.
    const until = await commit(op.put(`${prefix}note`, 'mistake'))
    const chains: Chain[] = []
    for (let count = 1 + random.below(2); count > 0; count--) {
      const key = `${prefix}record${count}`
      const putAt = await commit(op.put(key, 'uses the id'))
      chains.push({ key, exists: true, span: { after: putAt - 1, until: putAt } })
    }
    await sim.end(extend(chains))
    let concurrent: Promise<void> | undefined
    const moment = pick(random, ['beforeCommit', 'afterCommit'])
    await undo.run({ prefix, after, until }, { [moment]: () => (concurrent ??= extend(chains)) })

    const isInUse = chains.some(({ exists }) => exists)
    for (const { key, exists } of chains) await expectKey(key, exists)
    await expectKey(`${prefix}note`, false)
    await expectKey(`${prefix}ids`, isInUse)
    if (isInUse) keptCounters++
  }
  return keptCounters
}
