// Checks that the shared set-up keeps tap's loose assertions from accepting every value.
import t from 'tap'

const refusal = { message: /^this pattern matches everything/ }
const collections = [
  { empty: () => [], filled: [1] },
  { empty: () => ({}), filled: { a: 1 } },
  { empty: () => new Map(), filled: new Map([[1, 2]]) },
  { empty: () => new Set(), filled: new Set([1]) },
  { empty: () => new Uint8Array(), filled: Uint8Array.of(1) }
]

t.test('a pattern that matches everything is refused', async t => {
  for (const assertion of ['match', 'matchStrict', 'has', 'hasStrict'] as const)
    for (const { empty, filled } of collections) t.throws(() => t[assertion](filled, empty()), refusal)
  for (const text of [/(?:)/, /.*/, /^/, /a|/]) t.throws(() => t.match({ text: 'b' }, { text }), refusal)
  for (const text of [/^$/, /^(?!a)/]) t.match({ text: '' }, { text })
})

t.test('an empty part of a pattern matches only an empty value', async t => {
  for (const { empty, filled } of [...collections, { empty: () => '', filled: 'a' }]) {
    t.match([{ part: empty(), other: 1 }], [{ part: empty() }])
    t.notMatch([{ part: filled }], [{ part: empty() }])
    t.notMatch([{ other: 1 }], [{ part: empty() }])
    t.notHas({ part: filled }, { part: empty() })
  }
})
