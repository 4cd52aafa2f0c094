// A leader that is cut off still runs rules. Neither a refusal nor an effect may reveal their rows, which never commit.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { DefinedScenario } from '../../../helpers/sim/defined-scenario.ts'
import { counter } from '../../defined/counter.ts'

export async function scenario(): Promise<void> {
  const mails: string[] = []
  const scene = new DefinedScenario(counter, { effects: { mail: name => mails.push(name) } })
  const leader = await scene.elect()
  const clients = [scene.connect(leader), scene.connect(leader)]
  for (const { call } of clients) await scene.end(call.add({ id: 'first' }))
  const heal = scene.isolate(leader)
  const before = leader.log!.tail.index
  await scene.end(Promise.allSettled(clients.map(({ call }, at) => call.claim(`lost ${at}`, { timeout: 100 }))))
  check(leader.log!.tail.index >= before + 2, 'IL1', () => 'the isolated leader has not run both commands')
  const successor = await scene.elect(scene.others(leader))
  await scene.end(scene.connect(successor).call.claim('winner'))
  heal()
  await scene.finish()
  check(mails.join() === 'winner', 'IE3', () => `mails were sent to [${mails.join()}]`)
}
