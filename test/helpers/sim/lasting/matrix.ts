// The matrix of lasting faults, and the rule that each of its cells must keep: while a majority can store and reach
// each other, the cluster serves at that majority's speed. Afterwards, all nodes recover without an operator.
import type { Test } from 'tap'
import { type Cell, cellOf, pauseBoundMs, runCell } from './cell.ts'
import type { ImpairmentName } from './impairments.ts'

const [leader, follower, otherFollower, followers] = [[0], [1], [2], [1, 2]] as const
const tolerable: ImpairmentName[] = ['slow300', 'slow1500', 'slow3000', 'blocked', 'thin', 'lossy', 'clock']
const fatal: ImpairmentName[] = ['down', 'frozen', 'looping', 'hung', 'full', 'eio', 'flapping', 'deaf', 'mute']

const each = (names: ImpairmentName[], cellsOf: (name: ImpairmentName) => Cell[]): Cell[] => names.flatMap(cellsOf)

function lossesOfLeader(ofAll: ImpairmentName): Cell[] {
  return each(['down', 'restart'], loss => [cellOf(3, [ofAll, 'all'], [loss, leader, 4])])
}

/** With the default timeout, writes that queue behind such slow syncs fail. `guarantees.md` names that limit. */
function withLongTimeout(cell: Cell): Cell {
  return { ...cell, name: `${cell.name} long-timeout`, writeOptions: { timeout: 60_000 } }
}

/** Writes keep arriving during a pause, so many of them time out together, and later ones queue behind those. */
export function withOpenLoop(cell: Cell): Cell {
  return { ...cell, name: `${cell.name} open-loop`, writesPerSecond: 10 }
}

const closedLoopCells: readonly Cell[] = [
  // Each impairment occurs alone.
  ...each([...tolerable, ...fatal], name => [
    cellOf(3, [name, leader]),
    cellOf(3, [name, follower]),
    cellOf(3, [name, 'all'])
  ]),

  // Every majority needs the impaired node.
  ...each(tolerable, name => [
    cellOf(3, [name, leader], ['down', otherFollower]),
    cellOf(3, [name, follower], ['down', otherFollower]),
    cellOf(3, [name, follower], ['off', leader, 3])
  ]),
  ...each(['slow1500', 'blocked'], name => [
    cellOf(2, [name, leader]),
    cellOf(2, [name, follower]),
    cellOf(2, [name, 'all']),
    cellOf(5, [name, leader], ['down', [3, 4]]),
    ...each(['hung', 'looping', 'full', 'flapping', 'deaf'], other => [
      cellOf(3, [name, leader], [other, follower]),
      cellOf(3, [name, follower], [other, leader])
    ])
  ]),

  // The leader is impaired, and so are its successors.
  ...each(['blocked', 'lossy', 'clock'], name => [
    cellOf(3, ['slow1500', 'all'], [name, leader]),
    cellOf(3, ['slow1500', leader], [name, follower]),
    cellOf(3, ['slow1500', followers], [name, leader])
  ]),
  ...each(['slow300', 'slow700'], name => [cellOf(3, ['slow3000', leader], [name, followers])]),
  cellOf(3, ['slow1500', [0, 1]]),
  cellOf(3, ['slow700', 'all'], ['blocked', 'all']),
  cellOf(3, ['hiccup', 'all'], ['hung', leader]),
  cellOf(5, ['hung', [0, 1]]),

  // Impaired nodes must elect a leader.
  ...each(['slow1000', 'slow1500'], lossesOfLeader),
  ...each(['slow2000', 'slow3000'], lossesOfLeader).map(withLongTimeout),
  ...each(['slow1000', 'slow1500', 'slow2000', 'slow3000'], name => [cellOf(3, [name, follower], ['down', leader, 4])]),
  ...each(['hung', 'slow3000'], name => [cellOf(3, [name, follower], ['restart', leader, 3])]),
  ...each(['hung', 'deaf'], name => [cellOf(5, [name, follower], ['down', leader, 3])]),
  cellOf(5, ['slow1500', 'all'], ['down', leader, 4]),
  cellOf(5, ['slow3000', followers], ['down', leader, 4])
]

export const cells: readonly Cell[] = [...closedLoopCells, ...closedLoopCells.map(withOpenLoop)]

/** The cells that can exceed the bound, and the pause that each may have instead. `guarantees.md` names them. */
const exceptions: Readonly<Record<string, number>> = {
  // The first stall comes before the followers know that their disks are slow, so they begin an election.
  'n3 slow1500:all blocked:0': 22_000,
  'n3 slow1500:all blocked:0 open-loop': 22_000,
  'n3 slow1500:12 blocked:0 open-loop': 16_500,
  // The leader hands over to the voter whose links fail next, and the election after that needs the slow disk.
  'n3 slow1500:0 flapping:1': 16_500
}

const recoveryMsMax = 10_000

/** The seed is fixed by default, because random timeouts and losses exceed any bound with some small probability. */
export function testCell(t: Test, cell: Cell, seed = 1): void {
  t.test(`${cell.name}, seed ${seed}`, async t => {
    const { pauseMs, failedCalls, newTerms, recoveryMs } = await runCell(cell, seed)
    const boundMs = exceptions[cell.name] ?? pauseBoundMs(cell)
    const details = `${failedCalls} failed calls, ${newTerms} new terms`
    t.ok(pauseMs <= boundMs, `calls pause for ${Math.round(pauseMs)} of at most ${boundMs} ms (${details})`)
    t.ok(recoveryMs <= recoveryMsMax, `all nodes recover in ${Math.round(recoveryMs)} ms`)
  })
}
