// The bucket fails, and a learner stops with a write that is not uploaded. That is a loss only if the voter is gone.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { failedStopLine } from '../../../helpers/sim/platform/instance-backup.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'

const cases = [
  { losesVoter: true, writes: true },
  { losesVoter: true, writes: false },
  { losesVoter: false, writes: true }
]

export async function scenario(): Promise<void> {
  for (const { losesVoter, writes } of cases) {
    await checkSite(async site => {
      const { fleet } = site
      const voter = await site.start()
      const learner = await site.start()
      await fleet.pass(15_000)
      fleet.suspendBucket(15_000)
      if (writes) await site.call(learner, db => db.put('last', ''))
      await fleet.pass(500)
      if (losesVoter) fleet.vanish(voter)
      await site.stop(learner)
      const hasFailed = fleet.lines.some(line => line.includes(failedStopLine))
      const text = (): string => (hasFailed ? 'a stop without a loss has failed' : 'a write is lost with exit code 0')
      check(hasFailed === (losesVoter && writes), 'ID9', text)
    })
  }
}
