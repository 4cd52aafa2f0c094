// Keeps the fields of a stored value that a schema does not know, when the value is read, changed and written back.
//
// A newer release of an application adds fields, and the schema of an older release strips them when it reads. So a
// write merges three values: the `stored` one, the `known` one that the schema has made of it, and the `changed` one.
//
// The rule: each unknown field returns to the object that had it, or is removed together with that object. If it is
// unclear what has become of the object (`object-identity.ts`), the write is refused. In every case the schema reads
// exactly the changed value from what is written.
//
// Not every stripped field is unknown: a schema that renames a field strips the old name. A Standard Schema can only
// validate, so this module learns what the schema does with a field by validating a value in which that field differs.
import { refuseInput } from '../../../base/errors/errors.ts'
import { shorten } from '../../../base/errors/message-text.ts'
import { valueDifference } from '../value-difference.ts'
import { commonPart, countParts, type Fields, groupBy, hasFields, type Path, valueAt } from './json-values.ts'
import { successorsIn } from './object-identity.ts'
import {
  findStrippedFields,
  hasStrippedFields,
  leavesOf,
  type StoredField,
  type StrippedField
} from './stripped-fields.ts'

/** Returns what the schema makes of a value, as parsed JSON, or undefined if the schema rejects the value. */
export type Read = (value: unknown) => unknown

/** A stripped field, and the path of the object in the changed value to which it returns. */
interface ReturningField {
  readonly name: string
  readonly value: unknown
  readonly owner: Path
}

/** Ordinary values need fewer than 50 validations. The limit keeps the time of a write linear in its size. */
const validationsMax = 500
/** Up to this many fields, the merge tries out each field alone. */
const singleTrialsMax = 32
const labelLengthMax = 200
/** A value that no schema expects. */
const foreignValue = { '\0': 0 }

const keepThemInSchema = 'let the schema keep unknown fields, as z.looseObject does'

/**
 * Adds the unknown fields of `stored` to `changed`, and returns whether there were any.
 * @throws StrettoError BAD_REQUEST if that would be a guess
 */
export function addUnknownFields(stored: unknown, changed: unknown, validate: Read): boolean {
  let validations = 0
  const read: Read = value => {
    if (++validations <= validationsMax) return validate(value)
    refuseInput(`the schema converts too many fields of this value to tell which are unknown; ${keepThemInSchema}`)
  }
  const output = read(stored)
  if (!hasStrippedFields(stored, output === undefined ? changed : output)) return false
  // Of a value that it rejects, the schema has understood nothing but what the new value has. A default that it
  // generates anew for each read, such as a random id, was different when the application read the value.
  const known = output === undefined ? changed : commonPart(output, read(stored))

  const root = { holder: { value: stored }, name: 'value', value: stored, label: '' }
  const follow = successorsIn(known, changed)
  const returning: ReturningField[] = []
  const unclear: StoredField[] = []
  const containers: StrippedField[] = []
  const surplus: StrippedField[] = []
  for (const field of findStrippedFields(root, known)) {
    const owner = follow(field.owner)
    if (owner === 'removed') continue
    if (hasFields(field.value)) containers.push(field)
    if (field.kind === 'surplus') surplus.push(field)
    if (field.kind !== 'missing') continue
    if (owner === 'unclear') unclear.push(field)
    else if (!Object.hasOwn(valueAt(changed, owner) as Fields, field.name)) returning.push({ ...field, owner })
  }

  const ignores = (fields: readonly StoredField[]): boolean => {
    for (const { holder, name } of fields) holder[name] = foreignValue
    const result = read(root.holder.value)
    for (const { holder, name, value } of fields) holder[name] = value
    const isPartOfResult = (part: unknown): boolean => valueDifference(commonPart(part, result), part) === null
    // The difference may be a default with the current time, which a later read of the stored value shows as well.
    return result !== undefined && (isPartOfResult(known) || isPartOfResult(commonPart(known, read(stored))))
  }
  const unrecognized = trialsOf(unclear).find(fields => output === undefined || ignores(fields))
  if (unrecognized !== undefined) {
    refuseInput(
      `the object that has the unknown field ${pathText(unrecognized[0]!)} may have been changed, replaced or moved, ` +
        'and the write would have to guess; give array elements an `id` that does not change, ' +
        `remove an object and add another one in separate writes, or ${keepThemInSchema}`
    )
  }
  const hidden =
    output === undefined
      ? findInRepairedArray(containers, known)
      : (findInConverted(containers, stored, known, ignores) ?? trialsOf(surplus).find(ignores)?.[0])
  if (hidden !== undefined) {
    refuseInput(
      `the unknown field ${pathText(hidden)} would be lost, because it is in an object or array that the ` +
        `schema or the repair renames, converts or shortens; add the field to the schema, or ${keepThemInSchema}`
    )
  }
  const kept = withoutConverted(returning, changed, read)
  addFields(changed, kept)
  return kept.length > 0
}

/**
 * Finds an unknown field inside an object that the schema reads, but does not return at the same path. Nothing says
 * where that field belongs in the new form of the object.
 */
function findInConverted(
  containers: readonly StoredField[],
  stored: unknown,
  known: unknown,
  ignores: (fields: readonly StoredField[]) => boolean
): StoredField | undefined {
  if (containers.length === 0) return undefined
  // A field that the output has as often as the stored value, with its name and its value, needs no validation.
  const describe = (value: unknown, name: string): string => JSON.stringify([name, hasFields(value) || value])
  const [before, after] = [countParts(stored, describe), countParts(known, describe)]
  const isLost = ({ value, name }: StoredField): boolean =>
    (after.get(describe(value, name)) ?? 0) < before.get(describe(value, name))!
  const incomplete = containers.filter(container => leavesOf(container).some(isLost))
  const converted = findRejected(trialsOf(incomplete), groups => ignores(groups.flat())).flat()
  return trialsOf(converted.flatMap(leavesOf).filter(isLost)).find(ignores)?.[0]
}

/**
 * Finds a field of an array element that a repair has changed beyond recognition. The schema rejects the stored value,
 * so it cannot be asked about the field: a name that the repaired value has nowhere counts as unknown.
 */
function findInRepairedArray(containers: readonly StrippedField[], repaired: unknown): StoredField | undefined {
  const names = countParts(repaired, (_, name) => name)
  const leaves = containers.filter(({ kind }) => kind === 'unmatched' || kind === 'surplus').flatMap(leavesOf)
  return leaves.find(({ holder, name }) => !Array.isArray(holder) && !names.has(name))
}

/**
 * Leaves out each field that would change what is read from the merged value. Such a field is not unknown: the schema
 * renames it, or knows it in the variant that the application has now chosen.
 */
function withoutConverted(fields: readonly ReturningField[], changed: unknown, read: Read): ReturningField[] {
  const kept = new Set<ReturningField>()
  const readWith = (tried: readonly ReturningField[]): unknown => {
    const merged = structuredClone(changed)
    addFields(merged, [...kept, ...tried])
    return read(merged)
  }
  const keeps = (tried: readonly ReturningField[]): boolean => {
    if (valueDifference(readWith(tried), changed) !== null) return false
    for (const field of tried) kept.add(field)
    return true
  }
  const groups = [...groupBy(fields, ({ owner, name }) => `${owner.length} ${name}`).values()]
  for (const group of findRejected(groups, tried => keeps(tried.flat()))) {
    // A long array can have a renamed field in each element. One validation then shows which elements are affected.
    const result = group.length > singleTrialsMax ? readWith(group) : undefined
    const isHarmless = (_: unknown, at: number): boolean => {
      const path = exclusivePath(group, at)
      return valueDifference(valueAt(result, path), valueAt(changed, path)) === null
    }
    findRejected(result === undefined ? group : group.filter(isHarmless), keeps)
  }
  return fields.filter(field => kept.has(field))
}

/** The path of the largest part of the value that contains one of the fields, and neither of its neighbours. */
function exclusivePath(fields: readonly ReturningField[], at: number): Path {
  const { owner } = fields[at]!
  const firstDifference = (other?: ReturningField): number =>
    owner.findIndex((step, depth) => step !== other?.owner[depth])
  return owner.slice(0, Math.max(firstDifference(fields[at - 1]), firstDifference(fields[at + 1])) + 1)
}

/** Finds the items that `accepts` rejects. It halves the list, so that a few such items among many cost few calls. */
function findRejected<Item>(items: readonly Item[], accepts: (items: readonly Item[]) => boolean): readonly Item[] {
  if (items.length === 0 || accepts(items)) return []
  if (items.length === 1) return items
  const half = items.length >> 1
  return [...findRejected(items.slice(0, half), accepts), ...findRejected(items.slice(half), accepts)]
}

/** An assignment would set the prototype for a field with the name `__proto__`. */
function addFields(target: unknown, fields: readonly ReturningField[]): void {
  for (const { owner, name, value } of fields)
    Object.defineProperty(valueAt(target, owner), name, { value, enumerable: true })
}

/**
 * Divides fields into the groups that one validation each tries out. A few fields are tried alone, because the elements
 * of an array can be different variants. Otherwise one validation answers for a field of all elements.
 */
function trialsOf(fields: readonly StoredField[]): StoredField[][] {
  if (fields.length <= singleTrialsMax) return fields.map(field => [field])
  return [...groupBy(fields, ({ label }) => label).values()]
}

function pathText({ label }: StoredField): string {
  return shorten(label.replace(/^\./, ''), labelLengthMax)
}
