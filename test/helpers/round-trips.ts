// Checks that a stored record is read as it was written, with each combination of its optional fields.
import { isDeepStrictEqual } from 'node:util'
import type { Test } from 'tap'

/** The values to try for a field. If it may be absent, null or false, that value comes first, and another follows. */
type ValuesOf<Field> = undefined extends Field
  ? readonly [undefined, NonNullable<Field>, ...Field[]]
  : null extends Field
    ? readonly [null, NonNullable<Field>, ...Field[]]
    : [Field] extends [boolean]
      ? readonly [false, true]
      : readonly Field[]

/** Has every field of the record, so a test does not compile until it names a new one. */
export type FieldValues<Stored> = { readonly [Name in keyof Required<Stored>]: ValuesOf<Stored[Name]> }

type Field = readonly [name: string, values: readonly unknown[]]

export const offAndOn = [false, true] as const

export function combinations<Stored>(values: FieldValues<Stored>): Stored[] {
  return productOf(Object.entries(values)) as Stored[]
}

/** For a record with too many combinations: those of any two fields, with all others absent and all present. */
export function pairwiseCombinations<Stored>(values: FieldValues<Stored>): Stored[] {
  const fields: Field[] = Object.entries(values)
  const pairs = fields.flatMap(([one], at) => fields.slice(0, at).map(([other]) => [one, other]))
  return pairs.flatMap(pair =>
    [0, -1].flatMap(at => productOf(fields.map(([name, all]) => [name, pair.includes(name) ? all : [all.at(at)]])))
  ) as Stored[]
}

function productOf(fields: readonly Field[]): object[] {
  let records: object[] = [{}]
  for (const [name, values] of fields)
    records = records.flatMap(record =>
      values.map(value => (value === undefined ? record : { ...record, [name]: value }))
    )
  return records
}

/**
 * Adds a test that fails with the first record that comes back changed.
 * @param defaults - The fields that the reader adds if the record lacks them.
 */
export function testRoundTrips<Stored extends object>(
  parent: Test,
  name: string,
  records: readonly Stored[],
  writeAndRead: (record: Stored) => unknown,
  defaults: object = {}
): void {
  void parent.test(name, async t => {
    for (const record of records) {
      const expected = comparable({ ...defaults, ...record })
      const found = comparable(await writeAndRead(record))
      if (!isDeepStrictEqual(found, expected)) return void t.fail('it comes back changed', { found, wanted: expected })
    }
    t.ok(records.length > 0, `${records.length} combinations`)
  })
}

/** Stored bytes tell neither a Buffer from other bytes, nor an undefined field from an absent one. */
function comparable(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (value instanceof Uint8Array) return new Uint8Array(value)
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return [...value].map(comparable)
  const fields = Object.entries(value).filter(([, field]) => field !== undefined)
  return Object.fromEntries(fields.map(([name, field]) => [name, comparable(field)]))
}
