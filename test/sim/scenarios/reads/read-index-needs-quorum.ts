// A read needs replies of a majority, since the other nodes may have another leader and newer values.

import type { Envelope } from '../../../../lib/raft/message.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { type Pending, Scenario } from '../../../helpers/sim/scenario.ts'

/**
 * Of five nodes only B still has a link to leader A. The others elect C and commit. A does not know that when it gets a
 * read, and only B replies.
 * The read stays open when A steps down.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 233, nodes: 5 })
  const a = await scene.elect()
  await scene.write(a, scene.nextProposal('old'))
  await scene.awaitConvergence()
  const [b, ...rest] = scene.others(a)
  scene.cluster.reset(a)
  const mend = scene.partition([a, b!], rest)
  const c = await scene.elect(rest)
  await scene.write(c, scene.nextProposal('new'))
  check(a.node!.raft.status.role === 'leader', 'IX1', () => `${a.id} has noticed that it is deposed`)

  let answers = 0
  scene.onSent = ({ to, message }: Envelope) => {
    if (to === a.key && message.kind === 'append-reply' && message.round > 0) answers++
  }
  const read = scene.beginRead(a)
  await scene.until('IX1', `${b!.id} replies to the round`, () => answers > 0 || read.result !== null)
  await scene.pass(50)
  checkFresh(read)
  check(answers > 0, 'IX1', () => `the read has ended before the reply of ${b!.id}`)
  mend()
  await scene.until('IL5', 'the read has a result', () => read.result !== null)
  checkFresh(read)
  await scene.elect()
  await scene.awaitConvergence()
}

function checkFresh({ result }: Pending<string[] | Error>): void {
  if (result === null || result instanceof Error) return
  check(result.includes('new'), 'IK1', () => `a read returns ${result.join()} after a later command was acknowledged`)
}
