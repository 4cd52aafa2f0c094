// The expected indexes: which exist, which one takes the next step, and which commands they refuse.
//
// The model has the limits of a record, but not those of a command or the number of indexes, which no run reaches.
import { access } from '../../../protocol/kv/auth.ts'
import { type IndexCommand, inUseMs } from '../../../protocol/kv/indexes/commands.ts'
import { packDefinition, readDefinition } from '../../../protocol/kv/indexes/definition.ts'
import { unpack } from '../../../protocol/msgpack.ts'
import { latinTextOf } from '../../latin-text.ts'
import type { OracleHistory } from '../history.ts'
import { OracleRefusal } from '../transaction.ts'
import { OracleIndex, recordPrefixOf } from './declared-index.ts'
import type { ScannedRecord } from './scan.ts'
import { keyPrefixOf } from './stored-form.ts'

type Observation = readonly [id: number, from: Uint8Array, to: Uint8Array, revision: number, count: number]

interface Written {
  readonly key: string
  readonly value: string | null
}

/** The indexes of the reference model. */
export class OracleIndexes {
  /** Every index that there has ever been, in the order of their ids. */
  readonly all: OracleIndex[] = []
  readonly #history: OracleHistory

  constructor(history: OracleHistory) {
    this.#history = history
  }

  /** The indexes that are not dropped. */
  get declared(): OracleIndex[] {
    return this.all.filter(({ state }) => state === 'building' || state === 'ready')
  }

  /** The index on which the next expiry record works. */
  unfinished(buildsFirst: boolean): OracleIndex | undefined {
    const builds = this.all.filter(({ state }) => state === 'building').sort((a, b) => a.visitedKeys - b.visitedKeys)
    const drops = this.all.filter(({ state }) => state === 'dropping')
    return (buildsFirst ? [...builds, ...drops] : [...drops, ...builds])[0]
  }

  find(definition: Uint8Array): OracleIndex | undefined {
    const wanted = identityOf(definition)
    return this.declared.find(({ identity }) => identity === wanted)
  }

  /** Returns the index if it is new. */
  declare(definition: Uint8Array, stepWork: number, time: number): OracleIndex | null {
    const known = this.find(definition)
    if (known === undefined) return this.#add({ identity: identityOf(definition), stepWork, usedAt: time })
    known.usedAt = time
    return null
  }

  /** Drops an index and returns it. A rebuild then declares it again. @throws OracleRefusal */
  drop(command: Exclude<IndexCommand, { readonly op: 'declareIndex' }>, time: number): OracleIndex {
    const index = this.#withId(command.id)
    if (index === undefined) throw new OracleRefusal('BAD_REQUEST')
    if (command.op === 'rebuildIndex') this.#add(index)
    else if (!command.isForced && time < index.usedAt + inUseMs) throw new OracleRefusal('CONDITION_FAILED')
    const isGuarded = command.op === 'rebuildIndex' && command.isGuarded === true
    if (isGuarded && index.state === 'ready' && index.scan.definition.isUnique) index.state = 'guarding'
    else index.drop()
    this.dropIdleGuards()
    return index
  }

  /** A guard lasts for as long as an index with its definition is being built. */
  dropIdleGuards(): void {
    for (const guard of this.#guards)
      if (!this.all.some(({ state, identity }) => state === 'building' && identity === guard.identity)) guard.drop()
  }

  /** @param may - Whether the caller has this kind of access to all keys with a prefix. */
  permits(command: IndexCommand, may: (kind: number, prefix: string) => boolean): boolean {
    if (may(access.admin, '')) return true
    if (command.op !== 'declareIndex') {
      const index = this.#withId(command.id)
      return index !== undefined && may(access.index, index.prefix)
    }
    const mayUse = [access.read, access.write].some(kind => may(kind, latinTextOf(command.namespace)))
    if (mayUse && this.find(command.definition) !== undefined) return true
    return may(access.index, recordPrefixOf(command.definition))
  }

  /** Refuses oversized records, and those that would gain the unique values of another one. @throws OracleRefusal */
  check(writes: readonly Written[]): void {
    const { declared } = this
    const written = writes.filter((write): write is ScannedRecord => write.value !== null)
    if (declared.some(index => written.some(record => index.formOf(record).oversizedKey !== null)))
      throw new OracleRefusal('TOO_LARGE')
    for (const index of [...declared, ...this.#guards].filter(({ scan }) => scan.definition.isUnique)) {
      const untouched = index.records().filter(({ key }) => !writes.some(write => write.key === key))
      const held = [...untouched, ...written].flatMap(record => index.builtFormOf(record).uniqueTerms)
      for (const record of written) {
        const before = index.formOf(this.#history.get(record.key)).uniqueTerms
        const gained = index.formOf(record).uniqueTerms.filter(term => !before.includes(term))
        if (gained.some(term => held.indexOf(term) !== held.lastIndexOf(term))) throw new OracleRefusal('BAD_REQUEST')
      }
    }
  }

  /** What the entries of a current or a new record count towards a quota. */
  quotaBytesOf(record: ScannedRecord): number {
    return this.declared.reduce((sum, index) => sum + index.builtFormOf(record).quotaBytes, 0)
  }

  /** Whether the observed entries have existed without a break up to `current`, and their range has no others now. */
  isUnchanged(namespace: string, observation: Uint8Array, current: number): boolean {
    const [id, from, to, revision] = unpack(observation) as unknown as Observation
    const index = this.#withId(id)
    if (index?.state !== 'ready') return false
    const [first, end] = [from, to].map(position => keyPrefixOf(index.scan, 'e', namespace) + latinTextOf(position))
    const entriesAt = (at: number): string[] =>
      index.records(at).flatMap(record => index.formOf(record).entries.filter(key => key >= first! && key < end!))
    const observed = entriesAt(revision)
    for (let at = revision + 1; at <= current; at++) {
      const later = entriesAt(at)
      if (!observed.every(entry => later.includes(entry))) return false
    }
    return entriesAt(current).length === observed.length
  }

  get #guards(): OracleIndex[] {
    return this.all.filter(({ state }) => state === 'guarding')
  }

  #withId(id: number): OracleIndex | undefined {
    return this.declared.find(index => index.id === id)
  }

  #add(declaration: Pick<OracleIndex, 'identity' | 'stepWork' | 'usedAt'>): OracleIndex {
    const index = new OracleIndex(this.all.length + 1, declaration, this.#history)
    this.all.push(index)
    return index
  }
}

function identityOf(definition: Uint8Array): string {
  return latinTextOf(packDefinition(readDefinition(definition)))
}
