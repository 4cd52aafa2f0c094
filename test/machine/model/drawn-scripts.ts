// Draws the scripts of commands and the reads of queries.
import type { Draws } from './draws.ts'
import {
  effectNames,
  keyCount,
  mistakes,
  type Operation,
  type Read,
  type Script,
  tableNames,
  timerNames,
  uniqueFields
} from './scripts.ts'

const seatCount = 3

/** Some runs have only a few keys, so that their operations often meet. */
export function drawKey(draws: Draws): number {
  return draws.below(draws.once('key count', draws.pick([3, keyCount, keyCount])))
}

export function drawRead(draws: Draws): Read {
  const kind = draws.pick(['get', 'list', 'list', 'rank', 'rank', 'count', 'find', 'due'])
  const [table, key] = [draws.pick(tableNames), drawKey(draws)]
  if (kind === 'get') return { kind, table, key }
  if (kind === 'due') return { kind, name: draws.pick(timerNames), key }
  if (kind === 'find') return { kind, table, field: draws.pick(uniqueFields), seat: draws.below(seatCount) }
  const [from, to] = [draws.pick([0, key]), draws.pick([keyCount, draws.below(keyCount)])]
  return { kind, table, selection: { from, to, reverse: draws.chance(0.5), limit: draws.pick([1, 2, keyCount]) } }
}

export function drawScript(draws: Draws, id: string): Script {
  const drawn = draws.several(4, () => drawOperation(draws))
  const operations = drawn.flatMap(each => (draws.chance(0.3) ? [each, drawTwin(draws, each)] : [each]))
  if (draws.hasLargeRows && draws.chance(0.6)) operations.push({ kind: 'fill', bytes: draws.pick([70_000, 1_000_000]) })
  const ending = draws.chance(0.7) ? 'return' : draws.pick(['catch', 'refuse', 'refuse', draws.pick(mistakes)])
  return { id, operations, ending }
}

function drawOperation(draws: Draws): Operation {
  const kind = draws.pick(draws.chance(0.65) ? ['read', 'add', 'seat', 'request'] : ['delete', 'at', 'after', 'cancel'])
  const [table, key] = [draws.pick(tableNames), drawKey(draws)]
  if (kind === 'read') return drawRead(draws)
  if (kind === 'add' || kind === 'delete') return { kind, table, key }
  if (kind === 'request') return { kind, name: draws.pick(effectNames), key: key % 3 }
  if (kind !== 'seat') return { kind, name: draws.pick(timerNames), key, ms: draws.pick([0, 10, 200, 200, 60_000]) }
  return { kind, table, key, field: draws.pick(uniqueFields), seat: draws.chance(0.15) ? null : draws.below(seatCount) }
}

/** Returns an operation with the same key, whose table, field or name may differ. */
function drawTwin(draws: Draws, operation: Operation): Operation {
  if ('field' in operation && draws.chance(0.4)) return { ...operation, field: draws.pick(uniqueFields) }
  if ('table' in operation) return { ...operation, table: operation.table === 'rows' ? 'rows2' : 'rows' }
  if (operation.kind === 'request') return { ...operation, name: draws.pick(effectNames) }
  if (!('ms' in operation)) return operation
  return { ...operation, kind: draws.pick([operation.kind, 'after']), name: draws.pick(timerNames) }
}
