// A defined machine keeps serving a client that makes three times as many calls as its rule can run.
import { t } from 'tap'
import { defineMachine } from '../../../lib/machine/machine.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

const [ruleMs, timeout, floodMs] = [10, 1_000, 6_000]

t.test('most of the surplus is refused, although cheap commands had earned the client a large window', async t => {
  const costly = (): void => scene.block(ruleMs)
  const scene = new DefinedScenario(defineMachine({ state: {}, commands: { cheap() {}, costly } }))
  await scene.elect()
  const { call } = scene.connect()
  await scene.end(Promise.all(Array.from({ length: 2_000 }, () => call.cheap())))
  const calls: Promise<string>[] = []
  while (calls.length < (3 * floodMs) / ruleMs) {
    calls.push(
      call.costly(undefined, { timeout }).then(
        () => 'served',
        ({ code }) => code
      )
    )
    await scene.pass(ruleMs / 3)
  }
  const secondHalf = (await scene.end(Promise.all(calls))).slice(calls.length / 2)
  const served = secondHalf.filter(outcome => outcome === 'served').length
  t.ok(served >= (0.8 * floodMs) / 2 / ruleMs, `${served} calls were served`)
  const refused = secondHalf.filter(outcome => outcome === 'OVERLOADED').length
  t.ok(refused > (secondHalf.length - served) / 2, `${refused} calls were refused`)
  await scene.finish()
})
