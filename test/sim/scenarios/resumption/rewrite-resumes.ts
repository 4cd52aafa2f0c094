// A rewrite that succeeds has migrated every record exactly once, and one that has failed can be called again.
import { isDeepStrictEqual } from 'node:util'
import * as v from 'valibot'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { createCollection } from '../../../../lib/collection/collection.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { crash, interruptEachStep, writeFaults } from '../../../helpers/sim/interruptions.ts'
import { StoreScenario } from '../../../helpers/sim/store-scenario.ts'

const Account = v.object({ id: v.number(), plan: v.optional(v.string(), 'free') })
/** They fill two pages and begin a third. */
const ids = Array.from({ length: 205 }, (_, at) => 1_000 + at)
const timeout = 2_000
const faults = { ...writeFaults, 'an outage beyond the timeout': crash('killed', 1.2 * timeout) }

export async function scenario(): Promise<void> {
  await interruptEachStep(faults, async interrupted => {
    const scene = new StoreScenario(1)
    const node = await scene.elect()
    const plain = scene.connect(node).sub('accounts/', 'json')
    await scene.end(Promise.all(ids.map(id => plain.put(`${id}`, { id }))))
    const accounts = createCollection(scene.connect(node), 'accounts/', Account, {})
    const readAll = () => scene.end(plain.range().toArray())
    const { due, checked, rewritten } = await interrupted(node, async () => {
      try {
        return { due: ids.length, ...(await scene.end(accounts.rewrite({ timeout }))) }
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
        const due = (await readAll()).filter(({ version }) => version === 1).length
        check(error.fate === 'unknown' || due === ids.length, 'IL17', () => `a partial rewrite is ${error.fate}`)
        return { due, ...(await scene.end(accounts.rewrite())) }
      }
    })
    const migrated = (await readAll()).filter(
      ({ key, value, version }) => version === 2 && isDeepStrictEqual(value, { id: Number(key), plan: 'free' })
    )
    check(migrated.length === ids.length, 'IL17', () => `${migrated.length} of ${ids.length} records are migrated`)
    check(checked === ids.length, 'IL17', () => `it reports ${checked} of ${ids.length} records as checked`)
    check(rewritten === due, 'IL17', () => `it reports ${rewritten} instead of ${due} records as rewritten`)
  })
}
