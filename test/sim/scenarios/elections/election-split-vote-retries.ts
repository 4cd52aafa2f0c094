// After a split vote both candidates soon try again, at different times.
import { defaultConfig } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

/** Long enough that both followers campaign before they receive the request of the other. Milliseconds. */
const delays = { delayMsMin: 3, delayMsMax: 4 }

export async function scenario(): Promise<void> {
  let splits = 0
  for (let seed = 80; seed < 100; seed++) {
    const scene = new Scenario({ seed, nodes: 3, ...delays })
    const leader = await scene.elect()
    await scene.awaitConvergence()
    const candidates = new Set<string>()
    scene.onSent = ({ from, message }) => {
      if (message.kind === 'vote' && !message.pre) candidates.add(from)
    }
    const { now } = scene
    leader.crash('killed')
    await scene.elect(scene.others(leader))
    const gap = Math.round(scene.now - now)
    splits += candidates.size > 1 ? 1 : 0
    check(gap < defaultConfig.electionTimeoutMsMin, 'IL1', () => `seed ${seed}: no leader for ${gap} ms after a crash`)
  }
  check(splits > 4, 'IX1', () => `votes were split only ${splits} times`)
}
