// The build and the rebuild of a collection's index end without a further call, with one entry for each record.
import { indexCommand } from '../../../../lib/collection/admin/index-admin.ts'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { KvMachine } from '../../../../lib/state/kv/kv-machine.ts'
import { declaration, definitionOf } from '../../../helpers/machine/index-requests.ts'
import { interruptEachStep, readFaults, syncFaults } from '../../../helpers/sim/interruptions.ts'
import { StoreScenario } from '../../../helpers/sim/store-scenario.ts'

const keys = ['a', 'b', 'c']
/** A step of the build then takes two records. */
const stepWork = 18

export async function scenario(): Promise<void> {
  await interruptEachStep({ ...syncFaults, ...readFaults }, async interrupted => {
    const scene = new StoreScenario(1)
    const node = await scene.elect()
    const db = scene.connect(node)
    const { session } = db.internals
    await scene.end(Promise.all(keys.map((key, at) => db.put(`r/${key}`, `{"rank":${-at}}`))))
    await scene.flush(node)
    await scene.cutPower(node)
    // With these flushes, a restart finds a partly built index in the state, and does not just replay the whole build.
    node.limits.flushStateBytes = 1
    const indexes = () => (node.machine?.made.machine as KvMachine | undefined)?.indexes.all ?? []
    const awaitOnly = async (id: number): Promise<void> => {
      const isReady = (): boolean =>
        indexes().length === 1 && indexes()[0]!.id === id && indexes()[0]!.state === 'ready'
      await scene.until('IL17', `index ${id} is ready, and no other is left`, isReady)
      const { entries } = indexes()[0]!
      check(entries === keys.length, 'IL17', () => `index ${id} has ${entries} entries for ${keys.length} records`)
    }
    await interrupted(node, async () => {
      const definition = definitionOf('r/', ['rank'], { unique: true })
      await scene.end(session.sendWrite(indexCommand(declaration(definition, 'r/', stepWork))))
      await awaitOnly(1)
      await scene.end(session.sendWrite(indexCommand({ op: 'rebuildIndex', id: 1, isGuarded: true })))
      await awaitOnly(2)
    })
    await scene.cutPower(node)
    const records = createCollection(db, 'r/', 'json', { unique: { rank: ['rank'] } })
    const found = (await scene.end(records.by.rank.range().toArray())).map(({ key }) => key).join()
    check(found === keys.toReversed().join(), 'IL17', () => `the index lists ${found}`)
    await awaitOnly(2)
  })
}
