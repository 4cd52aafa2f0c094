// The lineage of a continuous backup: which clusters have written into it, and where each one branched off.
//
// A generation is one unbroken history of one cluster. Its record, `owner/GENERATION`, is created by a conditional
// write and never changes, so of several clusters that claim the next generation exactly one gets it. Only the owner of
// the newest generation writes.
//
// The head of a generation is rewritten every few seconds. It is the owner's sign of life, and says how far the backup
// must reach, so that the loss of the newest objects is detected. It is created before the record: a record without a
// head has lost it.
import { StrettoError } from '../../base/errors.ts'
import { UsageError } from '../../base/usage-error.ts'
import type { Index, NodeId } from '../../raft/types.ts'
import type { ObjectStore } from '../stores/object-store.ts'
import {
  firstLayoutOf,
  type GenerationId,
  generationPrefix,
  headName,
  isClusterId,
  lastHeadName,
  newestName,
  type ObjectPosition,
  ownerDirectory,
  ownerName,
  readGenerationNumber,
  readStateNames,
  restoreMarkName
} from './object-names.ts'

/** The record of an earlier generation with which a generation began. */
export interface Branch {
  readonly cluster: string
  /** 0 stands for the first generation of that cluster. */
  readonly generation: number
  readonly index: Index
}

export interface GenerationRecord {
  readonly cluster: string
  /** Null if the generation began empty, or with data that this backup does not have. */
  readonly parent: Branch | null
  /** No earlier generation has issued a higher revision. A cluster that restores itself begins with this one. */
  readonly revision: number
  /** When the generation began, in milliseconds since 1970; 0 if that is unknown. */
  readonly time: number
  /** The first membership of a cluster that restores itself, encoded and in base64. */
  readonly founders?: string | undefined
  /**
   * An ephemeral node has claimed the generation. The claim counts only once the nonce of its head has changed from 0.
   * Its log continues `parent`, so it can be restored before it has a full backup.
   */
  readonly isEphemeral?: true | undefined
  /**
   * A survivor has claimed the generation only to end the cluster of `parent`. Its log is the rest of that cluster's
   * log, and is executed without the changes with which a new cluster begins.
   */
  readonly isEnd?: true | undefined
}

export interface Generation extends GenerationId, GenerationRecord {
  /** `first-layout`: it names only the cluster. `missing`: only the objects of the generation are left. */
  readonly record: 'complete' | 'first-layout' | 'missing'
  /** It also has objects in the first layout, which has no head. */
  readonly hasFirstLayout: boolean
}

/** Oldest first. Empty only if a complete listing shows no generation. */
export type Lineage = readonly Generation[]

/** A restore reaches `index`, and has every write that was acknowledged before `time`. */
export interface Restorable extends ObjectPosition {
  /** The index of the full backup with which that restore begins. */
  readonly stateIndex: Index
}

export interface BackupHead {
  /** Differs in each write. */
  readonly nonce: number
  /** The whole cluster has stopped in order. */
  readonly isClosed: boolean
  /** The highest revision that the owner has seen. */
  readonly revision: number
  /** The highest index that was ever reported as restorable; 0 for none. */
  readonly promised: Index
  readonly restorable: Restorable | null
  /** The fingerprints of the owner's peer secrets (`secret-fingerprints.ts`). Absent: anyone may take the backup. */
  readonly secrets?: readonly string[] | undefined
}

/** What the node that restores a new cluster tells the other founders. */
export interface RestoreMark {
  readonly cluster: string
  readonly node: NodeId
  /** Differs in each write. */
  readonly nonce: number
  /** How much of the backup the node has read. */
  readonly percent: number
  readonly isComplete: boolean
}

const format = 2

/** A corrupt record counts as a lost one, so that it hides no other generation. */
export async function readLineage(store: ObjectStore): Promise<Lineage> {
  const directories = await store.directories('')
  const generations: Generation[] = []
  let corrupt: string | null = null
  for (const name of directories.includes(ownerDirectory) ? await store.list(`${ownerDirectory}/`) : []) {
    const number = numberOfRecord(name)
    if (number === null) continue
    const generation = await unlessCorrupt(readGeneration(store, number))
    if (generation === null) throw new Error(`${name} in ${store.url} is listed, but cannot be read: try again`)
    if (generation === undefined) corrupt = name
    else generations.push(generation)
  }
  for (const cluster of directories.filter(isClusterId)) await addObjectsOf(store, cluster, generations)
  if (generations.length === 0 && corrupt !== null) throw corruptObjectError(store, corrupt)
  const hasRecord = ({ record }: Generation): number => Number(record !== 'missing')
  return generations.toSorted((a, b) => a.number - b.number || hasRecord(a) - hasRecord(b) || a.time - b.time)
}

/**
 * The newest generation alone, at a cost that does not depend on the number of generations. If its record is not
 * complete, this is the whole lineage.
 */
export async function readLineageEnd(store: ObjectStore): Promise<Lineage> {
  const hint = await readNewest(store)
  const names = await store.list(`${ownerDirectory}/`, hint > 0 ? { after: ownerName(hint - 1) } : {})
  const number = names.map(numberOfRecord).findLast(each => each !== null)
  const newest = number === undefined ? null : await readCompleteGeneration(store, number)
  return newest === null ? readLineage(store) : [newest]
}

/** Up to `limit` of the oldest generations, as long as they have complete records and began before `time`. */
export async function readLineageStart(store: ObjectStore, time: number, limit: number): Promise<Lineage> {
  const generations: Generation[] = []
  for (const number of (await store.list(`${ownerDirectory}/`, { limit })).flatMap(
    name => numberOfRecord(name) ?? []
  )) {
    const generation = await readCompleteGeneration(store, number)
    if (generation === null || generation.time > time) break
    generations.push(generation)
  }
  return generations
}

/** The number that `writeNewest` has stored last; 0 if there is none. */
export async function readNewest(store: ObjectStore): Promise<number> {
  const number = Number(Buffer.from((await store.get(newestName)) ?? []).toString())
  return isCount(number) ? number : 0
}

/** Lets the next listing of the records begin with this generation. */
export function writeNewest(store: ObjectStore, { number }: GenerationId): Promise<void> {
  return store.put(newestName, Buffer.from(String(number)))
}

/** Whether a later generation has been claimed. Unlike a read of the next record, it is right after any pause. */
export async function hasLaterRecord(store: ObjectStore, { number }: GenerationId): Promise<boolean> {
  const names = await store.list(`${ownerDirectory}/`, { after: ownerName(number), limit: 1 })
  return names.some(name => numberOfRecord(name) !== null)
}

/** The last generation of the cluster. `end`: the result of `readLineageEnd`. */
export async function findGenerationOf(store: ObjectStore, end: Lineage, cluster: string): Promise<Generation | null> {
  const isOwn = (generation: Generation | null): boolean => generation?.cluster === cluster
  const known = end.findLast(isOwn)
  if (known !== undefined) return known
  const directories = await store.directories(`${cluster}/`)
  if (directories.length === 0) return null
  const number = directories.map(readGenerationNumber).findLast(each => each !== null)
  const last = number === undefined ? null : await readCompleteGeneration(store, number)
  return isOwn(last) ? last : ((await readLineage(store)).findLast(isOwn) ?? null)
}

/** The generation that the branch leaves, also if `lineage` is only a part; null if it has been removed. */
export async function findParent(store: ObjectStore, lineage: Lineage, branch: Branch): Promise<Generation | null> {
  const found = generationOf(lineage, branch) ?? (await readCompleteGeneration(store, branch.generation))
  return found?.cluster === branch.cluster ? found : generationOf(await readLineage(store), branch)
}

/** The generation before this one, also if `lineage` is only a part; null if there is none. */
export async function findPrevious(
  store: ObjectStore,
  lineage: Lineage,
  { number }: GenerationId
): Promise<Generation | null> {
  const found =
    lineage.findLast(each => each.number === number - 1) ?? (await readCompleteGeneration(store, number - 1))
  return found ?? (await readLineage(store)).findLast(each => each.number < number) ?? null
}

/** The generation as `readLineage` reports it; null unless its record is complete. */
async function readCompleteGeneration(store: ObjectStore, number: number): Promise<Generation | null> {
  const generation = await unlessCorrupt(readGeneration(store, number))
  if (generation?.record !== 'complete') return null
  if (generation.isEphemeral === true) return generation
  // A record that was written again may belong to a cluster with objects in the first layout.
  const found = [generation]
  await addObjectsOf(store, generation.cluster, found)
  return found.some(each => each.number > number) ? null : found[0]!
}

function numberOfRecord(name: string): number | null {
  return readGenerationNumber(name.slice(ownerDirectory.length + 1))
}

/** Resolves with undefined if the object that is read is corrupt. */
export function unlessCorrupt<T>(reading: Promise<T>): Promise<T | undefined> {
  return reading.catch((error: unknown) => {
    if (error instanceof StrettoError && error.code === 'CORRUPT') return undefined
    throw error
  })
}

/**
 * Adds the generations whose records are lost, for example to a lifecycle rule, and marks objects in the first layout.
 */
async function addObjectsOf(store: ObjectStore, cluster: string, generations: Generation[]): Promise<void> {
  const directories = await store.directories(`${cluster}/`)
  const found = { cluster, parent: null, revision: 0, time: 0, record: 'missing', hasFirstLayout: false } as const
  for (const number of directories.flatMap(name => readGenerationNumber(name) ?? [])) {
    const isKnown = generations.some(each => each.cluster === cluster && each.number === number)
    if (!isKnown && (await wasWritten(store, { cluster, number }))) generations.push({ ...found, number })
  }
  const own = generations.filter(each => each.cluster === cluster).toSorted((a, b) => a.number - b.number)[0]
  if (own?.hasFirstLayout === true) return
  const { statePrefix, logPrefix } = firstLayoutOf(cluster)
  const [state] = directories.includes('state') ? readStateNames(await store.list(statePrefix)) : []
  if (own !== undefined) {
    if (state !== undefined) generations[generations.indexOf(own)] = { ...own, hasFirstLayout: true }
  } else if (
    state !== undefined ||
    (directories.includes('log') && (await store.list(logPrefix, { limit: 1 })).length > 0)
  ) {
    generations.push({ ...found, number: 0, time: state?.time ?? 0, hasFirstLayout: true })
  }
}

/** A claim that has failed leaves only a head that promises nothing. */
async function wasWritten(store: ObjectStore, generation: GenerationId): Promise<boolean> {
  const names = await store.list(generationPrefix(generation), { limit: 2 })
  if (names.some(name => name !== headName(generation))) return true
  const head = await unlessCorrupt(readBackupHead(store, generation))
  return head === undefined || (head?.promised ?? 0) > 0
}

/** Null if there is no record with this number. */
export async function readGeneration(store: ObjectStore, number: number): Promise<Generation | null> {
  const name = ownerName(number)
  const bytes = await store.get(name)
  if (bytes === null) return null
  const cluster = Buffer.from(bytes).toString()
  if (isClusterId(cluster)) {
    const parent = await readFirstLayoutOrigin(store, cluster)
    return { number, cluster, parent, revision: 0, time: 0, record: 'first-layout', hasFirstLayout: true }
  }
  const record = decode(store, name, bytes, isRecord)
  const { parent, revision, time, founders, isEphemeral, isEnd } = record
  const terms = { cluster: record.cluster, parent, revision, time, ...(founders !== undefined && { founders }) }
  const flags = { ...(isEphemeral === true && { isEphemeral }), ...(isEnd === true && { isEnd }) }
  return { number, ...terms, ...flags, record: 'complete', hasFirstLayout: false }
}

/**
 * After a rollback, the release of the first layout mistakes a later record for the id of a cluster, and names that.
 */
async function readFirstLayoutOrigin(store: ObjectStore, cluster: string): Promise<Branch | null> {
  const { originName } = firstLayoutOf(cluster)
  const bytes = await store.get(originName)
  if (bytes === null) return null
  const branch = { ...fieldsOf(bytes), generation: 0 }
  return isBranch(branch) ? branch : null
}

/**
 * Claims this generation for the cluster of the record. Returns the generation as it is stored, which belongs to
 * another cluster if that one was first.
 * @throws UsageError if the service ignores conditional writes
 */
export async function claimGeneration(
  store: ObjectStore,
  number: number,
  record: GenerationRecord,
  secrets?: BackupHead['secrets']
): Promise<Generation> {
  const name = headName({ cluster: record.cluster, number })
  const head = encode({ nonce: 0, isClosed: false, revision: record.revision, promised: 0, restorable: null, secrets })
  // The second write tests the service: one that ignores the condition would let two clusters own a generation.
  if ((await store.create(name, head)) && (await store.create(name, head))) {
    await store.remove(name)
    const effect = 'so it cannot keep two clusters from overwriting each other: use another service'
    throw new UsageError(`${store.url} ignores If-None-Match, ${effect}`)
  }
  const { cluster, parent, revision, time, founders, isEphemeral, isEnd } = record
  await store.create(ownerName(number), encode({ cluster, parent, revision, time, founders, isEphemeral, isEnd }))
  const stored = await readGeneration(store, number)
  if (stored === null) throw new Error(`${ownerName(number)} in ${store.url} was written, but cannot be read`)
  return stored
}

/** Reads the head of a generation; null if it has none. */
export async function readBackupHead(store: ObjectStore, generation: GenerationId): Promise<BackupHead | null> {
  const name = headName(generation)
  const bytes = await store.get(name)
  return bytes === null ? null : decode(store, name, bytes, isHead)
}

/**
 * A head that closes the generation is stored twice, because a delayed write of an earlier head may replace it.
 * `isOnce`: a lease rests on this head, so no repetition of it may arrive late and hide a newer one.
 */
export async function writeBackupHead(
  store: ObjectStore,
  generation: GenerationId,
  head: BackupHead,
  isOnce = false
): Promise<void> {
  await store.put(headName(generation), encode(head), isOnce)
  if (head.isClosed) await store.put(lastHeadName(generation), encode(head))
}

/** Whether the owner has closed the generation, and has uploaded nothing since. `head` has just been read. */
export async function isGenerationClosed(
  store: ObjectStore,
  generation: GenerationId,
  head: BackupHead | null
): Promise<boolean> {
  if (head === null || head.isClosed) return head !== null
  const name = lastHeadName(generation)
  const bytes = await store.get(name)
  return bytes !== null && head.promised <= decode(store, name, bytes, isHead).promised
}

/** Null if there is none. No data depend on the mark, so a corrupt one counts as absent. */
export async function readRestoreMark(store: ObjectStore): Promise<RestoreMark | null> {
  const bytes = await store.get(restoreMarkName)
  const fields = bytes === null ? {} : fieldsOf(bytes)
  return isRestoreMark(fields) ? fields : null
}

export function writeRestoreMark(store: ObjectStore, mark: RestoreMark): Promise<void> {
  return store.put(restoreMarkName, encode(mark))
}

/** The generation that the branch leaves; null if it has been removed. */
export function generationOf(lineage: Lineage, { cluster, generation }: Branch): Generation | null {
  return lineage.find(each => each.cluster === cluster && (generation === 0 || each.number === generation)) ?? null
}

export function corruptObjectError({ url }: ObjectStore, name: string): StrettoError {
  return new StrettoError('CORRUPT', `the backup in ${url} is corrupt: ${name}`)
}

type Fields = Readonly<Record<string, unknown>>

function encode(content: GenerationRecord | BackupHead | RestoreMark): Uint8Array {
  return Buffer.from(JSON.stringify({ format, ...content }))
}

function decode<T>(
  store: ObjectStore,
  name: string,
  bytes: Uint8Array,
  isValid: (fields: Fields) => fields is Fields & T
): T {
  const fields = fieldsOf(bytes)
  if (isCount(fields['format']) && fields['format'] > format)
    throw new UsageError(`the backup in ${store.url} was written by a newer version of stretto: use that version`)
  if (fields['format'] !== format || !isValid(fields)) throw corruptObjectError(store, name)
  return fields
}

function fieldsOf(bytes: Uint8Array): Fields {
  try {
    return Object(JSON.parse(Buffer.from(bytes).toString())) as Fields
  } catch {
    return {}
  }
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0
}

function isBranch(value: unknown): value is Branch {
  const { cluster, generation, index } = Object(value) as Fields
  return isClusterId(cluster) && isCount(generation) && isCount(index)
}

function isRecord(fields: Fields): fields is Fields & GenerationRecord {
  const { cluster, parent, revision, time, founders = '' } = fields
  if (typeof founders !== 'string') return false
  return isClusterId(cluster) && (parent === null || isBranch(parent)) && isCount(revision) && isCount(time)
}

function isRestoreMark(fields: Fields): fields is Fields & RestoreMark {
  const { cluster, node, nonce, percent, isComplete } = fields
  const hasNumbers = isCount(nonce) && isCount(percent)
  return isClusterId(cluster) && typeof node === 'string' && hasNumbers && typeof isComplete === 'boolean'
}

function isHead(fields: Fields): fields is Fields & BackupHead {
  const { nonce, isClosed, revision, promised, restorable, secrets = [] } = fields
  if (!Array.isArray(secrets)) return false
  const { index, chain, time, stateIndex } = Object(restorable) as Fields
  const isPosition = [index, time, stateIndex].every(isCount) && (chain === null || isCount(chain))
  return (
    [nonce, revision, promised].every(isCount) && typeof isClosed === 'boolean' && (restorable === null || isPosition)
  )
}
