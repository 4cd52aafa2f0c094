// Every cell of the matrix of lasting faults. `CELLS` chooses cells by a pattern, and `CELL_SEEDS=1,2,3` their seeds.
import { t } from 'tap'
import { cells, testCell } from '../helpers/sim/lasting/matrix.ts'

const pattern = new RegExp(process.env['CELLS'] ?? '')
const seeds = (process.env['CELL_SEEDS'] ?? '1').split(',').map(Number)
const chosen = cells.filter(({ name }) => pattern.test(name))
if (chosen.length === 0) throw new Error(`the name of no cell matches CELLS=${pattern.source}`)
if (!seeds.every(Number.isInteger)) throw new Error('CELL_SEEDS must be whole numbers with commas between them')

for (const cell of chosen) for (const seed of seeds) testCell(t, cell, seed)
