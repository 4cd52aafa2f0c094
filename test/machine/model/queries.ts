// Every kind of query, and the answer that the sequential model expects of it.
import type { Draws } from './draws.ts'
import { padding, type Read } from './scripts.ts'
import type { SequentialModel } from './sequential-model.ts'

export interface ModelQuery {
  readonly name: string
  readonly input: unknown
  /** Returns the current answer, or the code of the current refusal. */
  readonly expected: () => unknown
}

export function drawQuery(draws: Draws, model: SequentialModel, reads: readonly Read[]): ModelQuery {
  const answers = (): unknown[] => reads.map(read => model.read(read))
  if (draws.chance(0.1)) return { name: 'padded', input: reads, expected: () => [answers(), padding] }
  const suffix = draws.pick(['', '2'])
  const ordered = (): unknown[] => (suffix === '' ? answers() : answers().toReversed())
  // With a viewer, the answer is shared behind a check of access.
  const viewer = draws.pick([null, null, 0, -1, -2])
  if (viewer === null) return { name: `read${suffix}`, input: reads, expected: ordered }
  const access: Read = { kind: 'get', table: `rows${suffix}`, key: viewer }
  const expected = (): unknown => (model.read(access) === undefined ? ordered() : 'DENIED')
  return { name: `view${suffix}`, input: [viewer, reads], expected }
}
