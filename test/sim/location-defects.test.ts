// A deploy with a mistyped backup URL, or with credentials that cannot replace objects, fails in each recipe.
import { t } from 'tap'
import { errorText } from '../../lib/base/errors/usage-error.ts'
import { firstRelease } from '../helpers/sim/platform/instance.ts'
import { runPlatform } from '../helpers/sim/platform/platform.ts'
import { checkSite } from '../helpers/sim/platform/site.ts'
import { plainCase } from '../helpers/sim/platform/steps.ts'

const recipe = { isEmbedded: true, hasBackup: true, isEncrypted: true, isPrepared: true }

for (const defect of ['location', 'permissions'] as const) {
  for (const isEphemeral of [false, true]) {
    t.test(`${isEphemeral ? 'containers' : 'three machines'} with the wrong ${defect} are not ready`, async t => {
      const steps = [{ kind: 'faulty-deploy', defect, ms: 8_000, stopsOld: true }] as const
      const { violation } = await runPlatform(plainCase(1, steps, { ...recipe, isEphemeral }))
      t.equal(violation?.message, undefined)
    })
  }
}

for (const fault of [{ isAway: true }, { hangChance: 1 }]) {
  t.test(`a container joins its cluster during an outage of the bucket: ${Object.keys(fault)[0]}`, t =>
    checkSite(
      async site => {
        const { fleet } = site
        await Promise.all([1, 2, 3].map(() => site.start()))
        await site.until(
          'three instances vote',
          () => fleet.cluster.leader?.node?.raft.status.membership.voters.length === 3
        )
        await fleet.pass(5_000)
        Object.assign(site.bucket, fault)
        const next = await fleet.create(firstRelease)
        await site.until('the new instance is a member', () => next.node.runtime !== null, 20_000)
        t.equal(next.readiness.ready, false)
      },
      { isPrepared: true }
    )
  )
}

const oneContainer = { ...recipe, isIsolated: true, waitsForCopy: true }
const reasons = {
  location: /is not prepared.*stretto snapshot prepare/,
  permissions: /an object could not be replaced/,
  // A mistyped name of the bucket is refused in the same way.
  credentials: /InvalidAccessKeyId/
}

for (const defect of ['location', 'permissions', 'credentials'] as const) {
  t.test(`one container with the wrong ${defect} does not complete its start, and the old one serves`, t =>
    checkSite(async site => {
      const { fleet } = site
      const old = await site.start()
      const before = await old.application!.visit()
      const next = await fleet.create({ ...firstRelease, defect })
      await site.until('the new instance has a node', () => next.node.started !== null)
      const outcome = await Promise.race([
        next.node.started!.then(() => 'it has started', errorText),
        fleet.pass(30_000).then(() => next.readiness.reasons.join('; '))
      ])
      t.match(outcome, reasons[defect])
      t.equal(await old.application!.visit(), before + 1)
      t.equal(fleet.restores, 0)
    }, oneContainer)
  )
}

t.test('only one container that requires a prepared location delays its start while the bucket is away', async t => {
  for (const terms of [oneContainer, { ...oneContainer, isPrepared: false }, recipe]) {
    await checkSite(async site => {
      const { fleet } = site
      fleet.suspendBucket(60_000)
      const instance = await fleet.create(firstRelease)
      await site.until('the instance has a node', () => instance.node.started !== null)
      const isDelayed = await Promise.race([
        instance.node.started!.then(() => false),
        fleet.pass(30_000).then(() => true)
      ])
      t.equal(isDelayed, terms === oneContainer)
      await site.until('the instance is ready', () => instance.wasReady)
    }, terms)
  }
})

t.test('one container fills an emptied bucket again, and the next one restores it', t =>
  checkSite(async site => {
    const old = await site.start()
    const before = await old.application!.visit()
    site.bucket.objects.clear()
    await site.fleet.pass(70_000)
    await site.stop(old)
    t.equal(await (await site.start()).application!.visit(), before + 1)
  }, oneContainer)
)
