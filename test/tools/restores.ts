// Simulates losses, restores and recoveries of clusters on an unreliable bucket, for as many seeds as wanted.

import { Violation } from '../../lib/sim/oracle/violation.ts'
import { drawHistory, playEpisodes } from '../helpers/sim/backups/episodes.ts'
import { parseCommandLine } from './command-line.ts'

const usage = `npm run restores -- [options]
  --seeds N   how many (100)
  --seed N    the first one (1)
  --keys      two of the three episodes concern encryption
  --log       prints the log of a seed that fails`

const { values } = parseCommandLine('npm run restores', {
  options: {
    seeds: { type: 'string', default: '100' },
    seed: { type: 'string', default: '1' },
    keys: { type: 'boolean', default: false },
    log: { type: 'boolean', default: false },
    help: { type: 'boolean', default: false }
  }
})

async function run(first: number, seeds: number): Promise<void> {
  let [violations, clusters, moments] = [0, 0, 0]
  for (let seed = first; seed < first + seeds; seed++) {
    const { history, names } = drawHistory(seed, values.keys)
    try {
      await playEpisodes(history, names)
    } catch (error) {
      if (values.log) console.log(history.lines.join('\n'))
      console.log(
        `seed ${seed} (${names.join(', ')}): ${error instanceof Violation ? error.message : (error as Error).stack}`
      )
      violations++
    }
    clusters += history.clusters.length
    moments += history.momentsChecked
    const count = seed - first + 1
    if (count % 100 === 0 || count === seeds)
      console.log(`${count} seeds, ${clusters} clusters, ${moments} restored moments, ${violations} violations`)
  }
  if (violations > 0) process.exitCode = 1
}

if (values.help) console.log(usage)
else await run(Number(values.seed), Number(values.seeds))
