// A paged deletion takes fewer records at once if these can have many index entries.
import t from 'tap'
import { createCollection } from '../../lib/collection/collection.ts'
import { collectionTest } from '../helpers/sim/sim-collections.ts'

collectionTest(
  t,
  'the pages of a deletion follow the indexes of their keys, whoever has declared them',
  async (t, { db, other }) => {
    const declare = (kind: string, field: 'tags[]' | 'name') =>
      createCollection(db, `t/1/${kind}/`, 'json', { pattern: `t/*/${kind}/`, indexes: { it: [field] } }).ready()
    await Promise.all([declare('tagged', 'tags[]'), declare('named', 'name')])
    const pagesOf = async (prefix: string): Promise<number> => {
      const puts = await Promise.all(Array.from({ length: 300 }, (_, at) => other.put(prefix + at, '{"tags":[1]}')))
      const { deleted, revision } = await other.deleteRange({ prefix }, { atomic: false })
      t.strictSame([deleted, await other.count({ prefix })], [300, 0])
      return revision - puts.at(-1)!.revision
    }
    t.strictSame([await pagesOf('t/2/tagged/'), await pagesOf('t/2/named/'), await pagesOf('u/')], [3, 1, 1])
  }
)
