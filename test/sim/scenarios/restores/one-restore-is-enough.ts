// The majority is killed, and the applications of the new instances already make calls, which reach the survivor. Then
// an application has had an answer of a cluster that stops before it has admitted that instance.
import { firstRelease } from '../../../helpers/sim/platform/instance.ts'
import { checkSite, checkStorm } from '../../../helpers/sim/platform/site.ts'

export async function scenario(): Promise<void> {
  const events = [
    { kind: 'settle', afterMs: 0 },
    { kind: 'kill', who: 'followers', afterMs: 3_000 },
    { kind: 'start', count: 2, afterMs: 1_000 }
  ] as const
  await checkStorm(events, { instances: 3, isEmbedded: true })
  await checkSite(
    async site => {
      const { fleet } = site
      const old = await site.start()
      const next = await fleet.create(firstRelease)
      fleet.cluster.links.cut([next.node.clientHost], [old.node.host])
      await site.until('the new application has had an answer', () => next.application?.hasHadAnswer === true)
      await site.stop(old)
      await site.until('the new instance has exited', () => fleet.exits > 0)
      await site.until('an instance is ready', () => fleet.instances.some(({ wasReady }) => wasReady))
    },
    { isEmbedded: true }
  )
}
