// A node without a leader that refuses a vote for a shorter log campaigns at once, since that candidate may be unable
// to win.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const soonMs = 100

/** The leader loses power. Whichever follower campaigns first, the one with the longer log soon leads. */
export async function scenario(): Promise<void> {
  let refused = 0
  for (let seed = 114; seed < 122; seed++) {
    const scene = new Scenario({ seed, nodes: 3 })
    const leader = await scene.elect()
    await scene.awaitConvergence()
    const [better, worse] = scene.others(leader)
    scene.hold(({ to, message }) => to === worse!.key && message.kind === 'append' && message.blocks.length > 0)
    await scene.write(leader)
    let askedAt = 0
    let first = ''
    scene.onSent = ({ from, message }) => {
      if (message.kind !== 'vote' || !message.pre || askedAt > 0) return
      askedAt = scene.now
      first = from
    }
    leader.crash('power')
    scene.letAllPass()
    const next = await scene.elect([better!, worse!])
    check(next === better, 'IS5', () => `${next.id} leads without all committed entries`)
    refused += first === worse!.key ? 1 : 0
    const gap = Math.round(scene.now - askedAt)
    check(gap < soonMs, 'IL1', () => `seed ${seed}: no leader ${gap} ms after the first campaign`)
  }
  check(refused > 1, 'IX1', () => `the node with the shorter log campaigned first only ${refused} times`)
}
