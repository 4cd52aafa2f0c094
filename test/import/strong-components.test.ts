// The components of a graph, compared with what each vertex can reach.
import fc from 'fast-check'
import { t } from 'tap'
import { strongComponents } from '../../lib/import/strong-components.ts'

t.test('vertices are together if they reach each other, and otherwise follow what they reach', async t => {
  const graphs = fc.array(fc.array(fc.nat(7), { maxLength: 3 }), { minLength: 8, maxLength: 8 })
  const property = fc.property(graphs, edges => {
    const components = strongComponents(new Map(edges.entries()))
    const rankOf = (vertex: number): number => components.findIndex(each => each.includes(vertex))
    const reaches = (from: number, to: number): boolean => {
      const reached = new Set([from])
      for (const vertex of reached) for (const next of edges[vertex]!) reached.add(next)
      return reached.has(to)
    }
    const isRight = (a: number, b: number): boolean =>
      reaches(a, b) ? rankOf(a) >= rankOf(b) : rankOf(a) !== rankOf(b)
    return components.flat().length === 8 && edges.every((_, a) => edges.every((_each, b) => isRight(a, b)))
  })
  t.doesNotThrow(() => fc.assert(property))
})

t.test('a path may be longer than the stack', async t => {
  const length = 30_000
  const edges = new Map(Array.from({ length }, (_, at) => [at, [(at + 1) % length]]))
  t.same(
    strongComponents(edges).map(each => each.length),
    [length]
  )
})
