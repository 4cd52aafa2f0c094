// The tree holds the last acknowledged write after a crash at any file operation, and tells of each flipped bit.
import { t } from 'tap'
import { CrashStory } from '../../helpers/lsm/crash-story.ts'

const runs = Number(process.env['FC_RUNS'] ?? 60)

t.test(
  'after a crash, power cut, error or corruption at any step, the last write is complete, or reported as failed',
  async t => {
    const sum = { writes: 0, kills: 0, cuts: 0, merges: 0, errors: 0, corruptions: 0 }
    const add = (story: CrashStory): void => {
      for (const name of Object.keys(sum) as (keyof typeof sum)[]) sum[name] += story.counts[name]
    }
    for (let seed = 1; seed <= runs; seed++) {
      const story = new CrashStory(seed)
      story.run(1000)
      add(story)
    }
    for (const [name, count] of Object.entries(sum)) t.ok(count > runs, `${count} ${name}`)
  }
)

t.test('the same holds for large values in several partitions', async t => {
  let partitions = 0
  for (let seed = 1; seed <= runs / 20; seed++) {
    const story = new CrashStory(seed, true)
    story.run(1200)
    partitions = Math.max(partitions, story.partitions)
  }
  t.ok(partitions > 1, `${partitions} partitions`)
})
