// A simulated run is a behaviour of the model. With one step changed, it is not.
import { t } from 'tap'
import { runSeed } from '../../../lib/sim/run.ts'
import { type CoreStep, CoreStepReporter } from '../../../lib/sim/trace/core-steps.ts'
import { RunFollower } from './follow-run.ts'
import { followSeed } from './simulated-runs.ts'

const steps: CoreStep[] = []

/** Why the model refuses the run, with its first step that fits replaced by `change`. */
function refusal(fits: (step: CoreStep) => boolean, change: (step: CoreStep) => CoreStep | null): string | null {
  const at = steps.findIndex(fits)
  t.ok(at >= 0, 'the run has such a step')
  const changed = change(steps[at]!)
  const follower = new RunFollower()
  for (const step of steps.toSpliced(at, 1, ...(changed === null ? [] : [changed]))) follower.follow(step)
  return follower.refusal
}

const isSent = (type: string) => (step: CoreStep) => step.name.startsWith('Send') && step.msg?.type === type

t.before(async () => {
  const reporter = new CoreStepReporter(step => steps.push(step))
  await runSeed({ seed: 1, nodes: 3, clients: 1, faults: ['crash'], durationMs: 1_000, steps: reporter })
})

t.test('the run itself is accepted', async t => {
  const follower = new RunFollower()
  for (const step of steps) follower.follow(step)
  t.equal(follower.refusal, null)
  t.ok(follower.steps > 500, `${follower.steps} steps`)
})

t.test('a candidate may win with a vote that arrives during its next pre-vote', async t => {
  const follower = new RunFollower()
  const inPreVote = new Set<string>()
  let lateWins = 0
  const reporter = new CoreStepReporter(step => {
    follower.follow(step)
    const candidacy = `${step.nid} ${step.state.term}`
    if (step.role === 'StateCandidate' && isSent('MsgPreVote')(step)) inPreVote.add(candidacy)
    if (step.name === 'BecomeLeader' && inPreVote.has(candidacy)) lateWins++
  })
  // Each majority needs one of the slow disks.
  const schedule = [
    ...[0, 1, 2].map(node => ({ at: 1_900, kind: 'slow-disk', node, ms: 20_000, amount: 3_000 }) as const),
    { at: 5_000, kind: 'crash', node: 'leader', ms: 3_000, amount: 0 } as const
  ]
  await runSeed({ seed: 1, nodes: 5, clients: 1, faults: [], schedule, durationMs: 22_000, steps: reporter })
  t.equal(follower.refusal, null)
  t.ok(lateWins > 0, `${lateWins} candidates won late`)
})

t.test(
  'a candidate that hears of a leader in the turn in which its vote becomes durable asks for no votes',
  async t => {
    t.equal((await followSeed(20_819_002)).refusal, null)
  }
)

t.test('a vote that is not on the disk of the voter', async t => {
  const isVote = (step: CoreStep): boolean => isSent('MsgVoteResp')(step) && step.msg?.reject === false
  const early = refusal(isVote, step => ({ ...step, disk: { ...step.disk, vote: '0' } }))
  t.match(early, /its disk is behind: .*sendVote/)
})

t.test('an acknowledgement of entries that are not on the disk', async t => {
  const isNew = (step: CoreStep): boolean => isSent('MsgAppResp')(step) && step.msg!.index! > 1
  t.match(
    refusal(isNew, step => ({ ...step, disk: { ...step.disk, log: 0 } })),
    /its disk is behind: .*acknowledge/
  )
})

t.test('a leader without the votes of a majority', async t => {
  const isGranted = (step: CoreStep): boolean => isSent('MsgVoteResp')(step) && step.msg?.reject === false
  const others = steps.filter(step => !isGranted(step))
  const follower = new RunFollower()
  for (const step of others) follower.follow(step)
  t.match(follower.refusal, /no rule allows: .*win/)
})

t.test('a commit without acknowledgements', async t => {
  const follower = new RunFollower()
  for (const step of steps) if (!isSent('MsgAppResp')(step)) follower.follow(step)
  t.match(follower.refusal, /no rule allows: .*commit/)
})

t.test('entries that the leader does not have', async t => {
  const isFilled = (step: CoreStep): boolean => isSent('MsgApp')(step) && step.msg!.entries! > 0
  t.match(
    refusal(isFilled, step => ({ ...step, msg: { ...step.msg!, entries: 1_000 } })),
    /does not lead with these entries/
  )
})

t.test('another configuration than the log has', async t => {
  const isLater = (step: CoreStep): boolean => step.name === 'BecomeLeader'
  t.match(
    refusal(isLater, step => ({ ...step, learners: ['n9.1'] })),
    /the model comes to another state/
  )
})
