// What the key-value machine adds to the state hash: the same for memory and disk, and different if an entry is lost or
// changed.

import assert from 'node:assert/strict'
import fc from 'fast-check'
import { t } from 'tap'
import type { Command } from '../../../lib/protocol/kv/commands.ts'
import { entryKey } from '../../../lib/storage/rows/row-format.ts'
import { deleteRow } from '../../helpers/machine/state-rows.ts'
import { anyCommandArbitrary } from './arbitrary-command.ts'
import { del, Harness, increment, put, Records, temporaryDirectory } from './harness.ts'

const runs = Number(process.env['FC_RUNS'] ?? 40)

/** Digests of the records, each applied alone; with `restless` each is flushed, and a new machine meets the next. */
async function digests(records: readonly (readonly Command[])[], restless: boolean): Promise<(number | undefined)[]> {
  const directory = temporaryDirectory()
  const log = new Records()
  let harness = await new Harness(directory.path).open()
  const found: (number | undefined)[] = []
  for (const commands of records) {
    const [outcome] = await harness.apply(log.commands(commands))
    found.push(outcome!.digest)
    if (!restless) continue
    await harness.flush(log.last)
    await harness.close()
    harness = await new Harness(directory.path).open()
  }
  await harness.close()
  directory.remove()
  return found
}

void t.test('the hash does not depend on whether entries come from memory or disk', async () => {
  const record = fc.array(anyCommandArbitrary, { minLength: 1, maxLength: 6 })
  await fc.assert(
    fc.asyncProperty(fc.array(record, { minLength: 1, maxLength: 8 }), async records => {
      assert.deepEqual(await digests(records, true), await digests(records, false))
    }),
    { numRuns: runs }
  )
})

void t.test('any difference between commands changes the hash', async t => {
  const variants: readonly (readonly Command[])[] = [
    [put('a', '1')],
    [put('a', '2')],
    [put('a', '11')],
    [put('b', '1')],
    [put('ab', '1')],
    [put('a', '')],
    [put('a', '1'), put('a', '1')],
    [put('a', '1'), del('a')],
    [put('a', '1'), del('a'), put('a', '1')],
    [increment('a', 3)],
    [del('a')]
  ]
  const found = await Promise.all(variants.map(async commands => (await digests([commands], false))[0]))
  t.equal(new Set(found).size, variants.length)
  t.equal(found.at(-1), 0, 'a record that changes nothing adds nothing')
})

void t.test('the next write to a key whose entry was lost or changed on disk changes the hash', async t => {
  const after = async (corruption: (harness: Harness) => Promise<void>, command: Command) => {
    const directory = temporaryDirectory()
    const log = new Records()
    const first = await new Harness(directory.path).open()
    await first.apply(log.commands([put('a', '1'), put('a', '2'), put('b', '3')]))
    await first.flush(log.last)
    await corruption(first)
    await first.close()
    const harness = await new Harness(directory.path).open()
    const [outcome] = await harness.apply(log.commands([command]))
    await harness.close()
    directory.remove()
    return outcome!.digest
  }
  const none = async (): Promise<void> => {}
  const lost = (harness: Harness): Promise<void> => deleteRow(harness.store, entryKey('a'))
  t.not(await after(lost, put('a', '4')), await after(none, put('a', '4')))
  t.not(await after(lost, del('a')), await after(none, del('a')))
  t.equal(await after(lost, put('b', '4')), await after(none, put('b', '4')), 'what is not touched is not missed')
})
