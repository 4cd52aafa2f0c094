// A guarded rebuild: the old unique index answers nothing, but refuses duplicates until the new one is ready.
import { type Test, t } from 'tap'
import { versionFor } from '../../../../lib/state/kv/commands/command-table.ts'
import { declaration, definitionOf, indexQuery } from '../../../helpers/machine/index-requests.ts'
import { del } from '../harness.ts'
import { IndexHarness, putJson } from './index-harness.ts'

const byCode = definitionOf('r/', ['code'], { unique: true })
const rebuild = (id: number) => ({ op: 'rebuildIndex', id, isGuarded: true }) as const

async function rebuilding(t: Test, definition = byCode): Promise<IndexHarness> {
  const harness = await IndexHarness.create(t)
  await harness.run(
    declaration(definition, 'r/', 1),
    ...[1, 2, 3, 4].map(code => putJson(`r/${code}`, { code })),
    rebuild(1)
  )
  return harness
}

async function statesOf(harness: IndexHarness): Promise<string> {
  return (await harness.list()).map(({ id, state, isGuard }) => `${id} ${isGuard ? 'guard' : state}`).join()
}

t.test('a guard follows writes, and outlasts a restart and a further rebuild', async t => {
  const harness = await rebuilding(t)
  await harness.step()
  await harness.restart()
  await harness.run(rebuild(2))
  t.equal(await statesOf(harness), '1 guard,2 dropping,3 building')
  t.equal((await harness.answer(indexQuery(byCode, 'r/'))).kind, 'building')
  const take = (code: number) => putJson('r/new', { code })
  t.strictSame(await harness.run(take(1), del('r/1'), take(1), take(2)), ['BAD_REQUEST', 'ok', 'ok', 'BAD_REQUEST'])
  await harness.settle()
  t.equal(await statesOf(harness), '3 ready')
  t.strictSame([await harness.check(3), await harness.run(take(2))], [[], ['BAD_REQUEST']])
})

t.test('a guard ends with the drop of its own successor only', async t => {
  const harness = await rebuilding(t)
  await harness.run(declaration(definitionOf('other/', ['code']), 'other/'))
  t.equal(await statesOf(harness), '1 guard,2 building,3 ready')
  t.strictSame(await harness.run({ op: 'dropIndex', id: 2, isForced: true }, putJson('r/new', { code: 1 })), [
    'ok',
    'ok'
  ])
  await harness.settle()
  t.equal(await statesOf(harness), '3 ready')
})

t.test('only a unique index becomes a guard, and only that request needs machine version 6', async t => {
  t.equal(await statesOf(await rebuilding(t, definitionOf('r/', ['code']))), '1 dropping,2 building')
  t.strictSame([rebuild(1), { ...rebuild(1), isGuarded: false }].map(versionFor), [6, 5])
})
