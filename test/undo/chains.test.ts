// Checks undos of undos with a fixed and a fresh seed.
import { t } from 'tap'
import { freshSeeds } from '../helpers/seeds.ts'
import { checkChainProperty } from './chain-property.ts'

t.test('a counter stays exactly while a record exists, however often other undos remove and restore it', async t => {
  const rounds = 16
  const kept = await checkChainProperty(1, rounds)
  t.ok(kept > 0 && kept < rounds, `the counter has stayed in ${kept} of ${rounds} rounds`)
  for (const seed of freshSeeds(1)) await checkChainProperty(seed, rounds)
})
