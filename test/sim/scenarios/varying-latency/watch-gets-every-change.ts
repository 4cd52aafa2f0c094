// The credit of a watch grows and shrinks with the rate at which its changes arrive.
import { checkResult, countTo, underVaryingLatency } from '../../../helpers/sim/varying-latency.ts'

export function scenario(): Promise<void> {
  return underVaryingLatency(async (testbed, within) => {
    await testbed.start()
    const [writer, db] = await Promise.all([testbed.connect(), testbed.connect('D')])
    const value = 'x'.repeat(65_536)
    const revisions: number[] = []
    for (const id of countTo(200)) revisions.push((await writer.put(`k/${id % 10}`, value)).revision)
    await within(45, async () => {
      // Each watch begins with the smallest window, at another latency.
      for (const _ of countTo(3)) {
        const received: number[] = []
        for await (const { revision, changes } of db.watch({ prefix: 'k/', fromRevision: revisions[0]! })) {
          received.push(...changes.map(({ entry }) => entry.modRevision))
          if (revision >= revisions.at(-1)!) break
        }
        checkResult('the revisions', received, revisions)
      }
    })
  })
}
