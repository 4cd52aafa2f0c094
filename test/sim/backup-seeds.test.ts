// Losses, restores and recoveries of clusters on an unreliable bucket, with other seeds for each commit.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { drawHistory, playEpisodes } from '../helpers/sim/backups/episodes.ts'

for (const seed of freshSeeds(20)) {
  t.test(`npm run restores -- --seeds 1 --seed ${seed}`, async t => {
    const { history, names } = drawHistory(seed)
    await t.resolves(playEpisodes(history, names), names.join(', '))
  })
}
