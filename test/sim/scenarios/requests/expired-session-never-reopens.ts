// A session opens with its first command. If it has expired, that command must not open it again.
import { defaultConfig } from '../../../../lib/raft/config.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { fateIn, Scenario } from '../../../helpers/sim/scenario.ts'

const lifetimeMs = 3_600_000
/** Few heartbeats and sweeps, since the scenario takes an hour. */
const rare = { heartbeatMs: 240, electionTimeoutMsMin: 720 }

/**
 * The first command of a session is applied and its result lost. The client sends it again after the session has
 * expired.
 */
export async function scenario(): Promise<void> {
  const usual = { ...defaultConfig }
  Object.assign(defaultConfig, rare)
  try {
    await sendAgain()
  } finally {
    Object.assign(defaultConfig, usual)
  }
}

async function sendAgain(): Promise<void> {
  const scene = new Scenario({ seed: 101, nodes: 3 })
  for (const { limits } of scene.cluster.nodes) limits.sweepMs = 1_000
  const leader = await scene.elect()
  const first = scene.nextProposal('once', 7)
  await scene.write(leader, first)
  await scene.pass(lifetimeMs + 60_000)
  const again = await scene.write(leader, first)
  const list = await scene.read(leader)
  check(list.length === 1, 'IO1', () => `executed ${list.length} times`)
  check(fateIn(again) === 'unknown', 'IO1', () => `the fate of an applied command is ${fateIn(again)}`)
  await scene.awaitConvergence()
}
