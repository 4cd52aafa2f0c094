// Checks repeated changes of a schedule with a fixed and a fresh seed.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { checkRedeclarationProperty } from './redeclaration-property.ts'

t.test('a schedule follows each change of one option, and only a new timing moves its next run', async t => {
  for (const seed of [1, ...freshSeeds(1)]) await t.resolves(checkRedeclarationProperty(seed, 100), `seed ${seed}`)
})
