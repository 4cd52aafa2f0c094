// How the leader of a defined machine behaves near and above its capacity. The scoreboard has its rates and waits.
import { t } from 'tap'
import { defineMachine } from '../../../lib/machine/machine.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

async function startMachine() {
  const work = (_context: unknown, ms: number): void => scene.block(ms)
  const scene = new DefinedScenario(defineMachine({ state: {}, commands: { work } }))
  await scene.elect()
  return scene
}

t.test('a leader that many clients overload cancels the surplus in time', async t => {
  const scene = await startMachine()
  const clients = Array.from({ length: 40 }, () => scene.connect())
  const lateFates: string[] = []
  const begunAt = scene.now
  const load = clients.map(async ({ call }) => {
    while (scene.now < begunAt + 7_000)
      await call.work(50, { timeout: '1s' }).catch(({ fate }) => scene.now > begunAt + 4_000 && lateFates.push(fate))
  })
  await scene.end(Promise.all(load))
  t.strictSame([...new Set(lateFates)], ['not-applied'])
  await scene.finish()
})

t.test('only a leader near its capacity takes long turns', async t => {
  const scene = await startMachine()
  const { call } = scene.connect()
  const { counters } = scene.cluster.leader!.node!
  const commandsPerBlock = async (length: number): Promise<number> => {
    const { blocksCut } = counters
    await scene.end(Promise.all(Array.from({ length }, () => call.work(1))))
    return length / (counters.blocksCut - blocksCut)
  }
  t.ok((await commandsPerBlock(100)) <= 5, 'a burst')
  await commandsPerBlock(200)
  t.ok((await commandsPerBlock(100)) > 8, 'a lasting load')
  await scene.pass(3_000)
  t.ok((await commandsPerBlock(100)) <= 5, 'a later burst')
})
