// A slow cluster keeps serving: a sample of the matrix of lasting faults, and the cells with a tighter bound.
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { runSeed } from '../helpers/seeds.ts'
import { cellOf, runCell } from '../helpers/sim/lasting/cell.ts'
import { cells, testCell, withOpenLoop } from '../helpers/sim/lasting/matrix.ts'

const sampleSize = 20

const random = new Random(runSeed, 'lasting faults')
const left = [...cells]
for (let drawn = 0; drawn < sampleSize; drawn++) testCell(t, left.splice(random.below(left.length), 1)[0]!)

t.test('a leader without a better successor stays, and calls pause for at most 3 s', async t => {
  // The stalls begin after the followers have noticed their slow disks. Before that, a stall can cause an election.
  const withoutBetterSuccessor = [
    cellOf(2, ['slow1500', [0]]),
    cellOf(3, ['slow1500', [0]], ['down', [2]]),
    cellOf(5, ['slow1500', [0]], ['down', [3, 4]]),
    cellOf(3, ['slow1500', 'all'], ['blocked', [0], 3]),
    cellOf(3, ['slow700', 'all'], ['blocked', 'all', 3])
  ]
  for (const cell of withoutBetterSuccessor) {
    const { pauseMs, failedCalls, newTerms } = await runCell(cell, 1)
    t.ok(pauseMs <= 3_000, `${cell.name}: calls pause for ${Math.round(pauseMs)} ms`)
    t.strictSame({ failedCalls, newTerms }, { failedCalls: 0, newTerms: 0 }, cell.name)
  }
})

t.test('calls pause for at most 9 s if the leader dies while all syncs take a second', async t => {
  for (const seed of [1, 2, 3]) {
    const { pauseMs, newTerms } = await runCell(cellOf(3, ['slow1000', 'all'], ['down', [0], 4]), seed)
    t.ok(pauseMs <= 9_000, `seed ${seed}: calls pause for ${Math.round(pauseMs)} ms`)
    t.equal(newTerms, 1)
  }
})

t.test('writes that keep arriving pause for at most 15 s if the election needs a voter with syncs of 2 s', async t => {
  const cell = withOpenLoop(cellOf(3, ['slow2000', [1]], ['down', [0], 4]))
  for (const seed of [1, 2, 3]) {
    const { pauseMs } = await runCell(cell, seed)
    t.ok(pauseMs <= 15_000, `seed ${seed}: calls pause for ${Math.round(pauseMs)} ms`)
  }
})
