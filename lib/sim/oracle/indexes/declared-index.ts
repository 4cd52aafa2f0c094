// One index of the reference model. It keeps no entries: they are computed from the records whenever they are needed.
import { readDefinition } from '../../../protocol/kv/indexes/definition.ts'
import type { IndexStatus } from '../../../protocol/kv/indexes/inspection.ts'
import { latinTextOf } from '../../latin-text.ts'
import type { OracleEntry, OracleHistory } from '../history.ts'
import { IndexScan, type ScannedRecord } from './scan.ts'
import { keyHeaderBytes, nothingStored, type StoredForm, storedFormOf } from './stored-form.ts'

interface Declaration {
  /** The canonical encoding of the definition. */
  readonly identity: string
  readonly stepWork: number
  readonly usedAt: number
}

/** The units of work for visiting a key, and for changing this many entries. */
function workOf({ key, value }: ScannedRecord, entries: number): number {
  return 1 + Math.floor((key.length + value.length) / 256) + 8 * entries
}

/** The expected life of an index, from its declaration to the last step of its drop. */
export class OracleIndex implements Declaration {
  readonly id: number
  readonly identity: string
  readonly stepWork: number
  readonly scan: IndexScan
  /** The keys of all records begin with this. */
  readonly prefix: string
  state: 'building' | 'ready' | 'guarding' | 'dropping' | 'gone' = 'building'
  usedAt: number
  visitedKeys = 0
  /** Infinity until the build has ended. */
  readyRevision = Number.POSITIVE_INFINITY
  readonly #history: OracleHistory
  /** The versions that are older than the index, and that the build has not reached. */
  readonly #unbuilt: Set<OracleEntry>
  readonly #forms = new WeakMap<ScannedRecord, StoredForm>()
  #lastVisited: string | null = null
  /** The keys that a drop has yet to delete, in order. */
  #leftOver: ScannedRecord[] = []

  constructor(id: number, { identity, stepWork, usedAt }: Declaration, history: OracleHistory) {
    const definition = Buffer.from(identity, 'latin1')
    this.id = id
    this.identity = identity
    this.stepWork = stepWork
    this.usedAt = usedAt
    this.scan = new IndexScan(readDefinition(definition))
    this.prefix = recordPrefixOf(definition)
    this.#history = history
    this.#unbuilt = new Set(this.records())
  }

  /** Returns all keys with the prefix, including those that the pattern does not match. */
  records(revision?: number): OracleEntry[] {
    return this.#history.range(this.prefix, null, revision).filter(({ key }) => key.startsWith(this.prefix))
  }

  formOf(record: ScannedRecord | null): StoredForm {
    if (record === null) return nothingStored
    if (!this.#forms.has(record)) this.#forms.set(record, storedFormOf(this.scan, record))
    return this.#forms.get(record)!
  }

  /** Like `formOf`, but an older record has nothing until the build has reached it. */
  builtFormOf(record: ScannedRecord): StoredForm {
    return this.#unbuilt.has(record as OracleEntry) ? nothingStored : this.formOf(record)
  }

  get sizes(): Pick<IndexStatus, 'entries' | 'bytes' | 'duplicates' | 'oversized'> {
    const keys = this.#storedKeys()
    return {
      entries: keys.filter(({ key }) => key[keyHeaderBytes] === 'e').length,
      bytes: keys.reduce((sum, { key, value }) => sum + key.length + value.length, 0),
      duplicates: keys.filter(({ value }) => value !== '').length,
      oversized: keys.filter(({ key }) => key[keyHeaderBytes] === 'o').length
    }
  }

  drop(): void {
    this.#leftOver = this.#storedKeys()
    this.state = 'dropping'
  }

  /** While the index is being dropped, a write of a record deletes the keys of the version that it replaces. */
  discardKeysOf(replaced: OracleEntry): void {
    if (this.state !== 'dropping') return
    const keys = keysOf(this.formOf(replaced))
    this.#leftOver = this.#leftOver.filter(({ key }) => !keys.includes(key.slice(keyHeaderBytes)))
  }

  /** Does a step after `revision`, while the keys `expiring` are deleted. Returns true if it takes a revision. */
  step(revision: number, expiring: readonly string[]): boolean {
    if (this.state === 'dropping') return this.#stepDrop()
    const left = this.records().filter(({ key }) => this.#lastVisited === null || key < this.#lastVisited)
    let hasChanged = expiring.length > 0
    for (let work = 0; work < this.stepWork && left.length > 0; this.visitedKeys++) {
      const record = left.pop()!
      const isDue = this.#unbuilt.delete(record) && !expiring.includes(record.key)
      const { entries, oversizedKey } = this.formOf(isDue ? record : null)
      hasChanged ||= entries.length > 0 || oversizedKey !== null
      work += workOf(record, entries.length)
      this.#lastVisited = record.key
    }
    if (left.length === 0) {
      this.state = 'ready'
      this.readyRevision = revision + Number(hasChanged)
    }
    return hasChanged
  }

  #stepDrop(): boolean {
    let work = 0
    while (work < this.stepWork && this.#leftOver.length > 0) work += workOf(this.#leftOver.pop()!, 1)
    if (this.#leftOver.length === 0) this.state = 'gone'
    return work > 0
  }

  #storedKeys(): ScannedRecord[] {
    const holders = new Map<string, number>()
    for (const record of this.records())
      for (const key of keysOf(this.builtFormOf(record))) holders.set(key, (holders.get(key) ?? 0) + 1)
    return [...holders.keys()].sort().map(key => ({
      key: key.padStart(keyHeaderBytes + key.length),
      value: holders.get(key) === 1 ? '' : String(holders.get(key))
    }))
  }
}

function keysOf({ entries, uniqueTerms, oversizedKey }: StoredForm): string[] {
  return entries.concat(uniqueTerms, oversizedKey ?? [])
}

/** Returns the pattern of a definition up to its first star. */
export function recordPrefixOf(definition: Uint8Array): string {
  const { namespacePattern, keyPattern } = readDefinition(definition)
  return latinTextOf(namespacePattern[0]!) + (namespacePattern.length === 1 ? latinTextOf(keyPattern[0]!) : '')
}
