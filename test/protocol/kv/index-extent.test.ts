// The part of a definition from which a client estimates the entries of a record.
import { t } from 'tap'
import { keysPerRecordMax, readDefinition, readIndexExtent } from '../../../lib/protocol/kv/indexes/definition.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'

const [namespace, key, name] = [Uint8Array.of(1), Uint8Array.of(2), Uint8Array.of(3)]

t.test('the extent agrees with the whole definition, and an unknown format is refused', async t => {
  for (const path of [[name], [name, null]])
    for (const isUnique of [false, true]) {
      const parts = [[namespace], [key], [[path, 0, null]], isUnique, []]
      const [extent, whole] = [readIndexExtent, readDefinition].map(read => {
        const found = read(pack([1, ...parts]))
        return [found.namespacePattern, found.keyPattern, keysPerRecordMax(found)]
      })
      t.strictSame(extent, whole)
      t.throws(() => readIndexExtent(pack([2, ...parts])), /does not know the definition/)
    }
})
