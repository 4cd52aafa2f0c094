// A deploy has a wrong key. Its ephemeral instances get no vote, also when the good ones stop, and a node whose disk
// stays does not pass the check of the deploy.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkPlatform } from '../../../helpers/sim/platform/platform.ts'
import { checkSite } from '../../../helpers/sim/platform/site.ts'
import { plainCase } from '../../../helpers/sim/platform/steps.ts'

export async function scenario(): Promise<void> {
  const deploy = { kind: 'faulty-deploy', defect: 'key', ms: 5_000, stopsOld: true } as const
  const options = { hasBackup: true, isEncrypted: true }
  await checkPlatform([plainCase(1, [deploy], options), plainCase(1, [deploy], { ...options, isEphemeral: true })])
  await checkSite(async site => {
    const { fleet } = site
    const old = await site.start()
    const wrong = await fleet.create({ ...firstRelease, defect: 'key' })
    await site.until('the new instance is a member', () => wrong.node.node?.raft.status.role === 'learner')
    await site.stop(old)
    const { voters } = wrong.node.node!.raft.status.membership
    check(
      !voters.includes(wrong.node.key),
      'IV3',
      () => 'the last voter has given its vote to an instance with a wrong key'
    )
  }, options)
}
