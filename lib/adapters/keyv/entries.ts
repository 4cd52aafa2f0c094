// The stored entries of Keyv, kept apart by namespace.
//
// Keyv joins namespace and key into one name, which is ambiguous: the key `b:c` of the namespace `a` and the key `c` of
// `a:b` are both `a:b:c`, and with `useKeyPrefix: false` the name has no namespace at all. An entry is still stored
// under its name, but its JSON begins with a tag that names its namespace. An entry with the tag of another namespace
// is never returned, replaced or deleted; if it occupies the name, the new entry goes to the private area of its own
// namespace. An entry without a tag belongs to every namespace that can name it.
import { type Comparison, cmp, type Entry, type Op, op, type Store } from '../../client/client.ts'

const tagStart = '{"strettoNamespace":'
/** What the serializers of Keyv produce. */
const taggable = /^\{("value":|"expires":|\}$)/
/** Sorts after every character that can follow a tag or its beginning. */
const afterTag = '\x7f'
/** A private entry with this value only records a name that does not begin with the namespace. */
const pointer = ''
/** Names that `clear` deletes at the same time. */
const clearedAtOnce = 500

/** Whether a key lies in the private area of a namespace. */
export function isPrivateKey(key: string): boolean {
  return key.startsWith('\0"')
}

/** The text that Keyv has passed, without a tag. */
export function withoutTag(value: string): string {
  return value.startsWith(tagStart) ? value.replace(/^\{"strettoNamespace":"(?:[^"\\]|\\.)*",?/, '{') : value
}

/** The entries of one namespace; '' stands for a Keyv without a namespace. */
export class KeyvEntries {
  readonly #store: Store
  readonly #tag: string
  /** Begins the names that Keyv prefixes. */
  readonly #namePrefix: string
  readonly #privatePrefix: string

  constructor(store: Store, namespace: string) {
    const quoted = JSON.stringify(namespace)
    this.#store = store
    this.#tag = tagStart + quoted
    this.#namePrefix = namespace === '' ? '' : `${namespace}:`
    this.#privatePrefix = `\0${quoted}`
  }

  /** The entry of a name, still with its tag. Single reads, because the node in the same process can answer those. */
  async get(name: string): Promise<Entry<string> | null> {
    const entries = await Promise.all([this.#store.get(name), this.#store.get(this.#privatePrefix + name)])
    return newestOf(entries.map(entry => (entry !== null && this.#isVisible(entry.value) ? entry : null)))
  }

  /**
   * Stores an entry and runs `others` atomically with it. One write, unless the name holds an entry without this tag.
   */
  async put(name: string, text: string, lease: { readonly ttl?: number }, others: readonly Op<'txn', string>[]) {
    const privateKey = this.#privatePrefix + name
    const isTagged = taggable.test(text)
    const value = isTagged ? `${this.#tag}${text === '{}' ? '' : ','}${text.slice(1)}` : text
    const record = name.startsWith(this.#namePrefix) ? op.delete(privateKey) : op.put(privateKey, pointer, lease)
    const writes = [op.put(name, value, lease), record, ...others]
    // A comparison of a range also holds if the range is empty.
    let isFree = isTagged ? this.#hasOwnTag(cmp({ from: name, to: `${name}\0` })) : []
    for (;;) {
      const result = await this.#store
        .txn()
        .if(...isFree)
        .then(...writes)
        .else(op.get(name))
        .commit()
      if (result.succeeded) return
      const [occupant] = result.responses
      if (occupant !== null && !this.#isVisible(occupant.value)) break
      isFree = [cmp(name).modRevision.eq(occupant?.modRevision ?? 0)]
    }
    await this.#store
      .txn()
      .then(op.put(privateKey, value, lease), ...others)
      .commit()
  }

  /** Operations that delete the entry of a name. One of them succeeds if it existed. */
  deletions(name: string): Op<'txn', string>[] {
    const privateKey = this.#privatePrefix + name
    const shared = cmp(name)
    const isVisible = [this.#hasOwnTag(shared), [shared.value.lt(tagStart)], [shared.value.gt(tagStart + afterTag)]]
    const deletePrivate = [op.delete(privateKey)]
    // oxlint-disable unicorn/no-thenable -- `then` is a branch of a transaction
    return [
      ...isVisible.map(conditions => op.txn<string>({ if: conditions, then: [op.delete(name)] })),
      op.txn<string>({ if: [cmp(privateKey).value.gt(pointer)], then: deletePrivate, else: deletePrivate })
    ]
    // oxlint-enable unicorn/no-thenable
  }

  /** Deletes all entries. */
  async clear(): Promise<void> {
    for (const prefix of [this.#namePrefix, this.#privatePrefix]) {
      let names: string[] = []
      for await (const { key } of this.#store.range({ prefix, keysOnly: true })) {
        if (prefix === this.#privatePrefix) names.push(key.slice(prefix.length))
        else if (!isPrivateKey(key)) names.push(key)
        if (names.length < clearedAtOnce) continue
        await this.#deleteAll(names)
        names = []
      }
      await this.#deleteAll(names)
    }
  }

  /** Yields the name of each entry with the string that Keyv has passed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<[string, string], void> {
    const listed = new Set<string>()
    for await (const { key } of this.#store.range({ prefix: this.#privatePrefix, keysOnly: true })) {
      const name = key.slice(this.#privatePrefix.length)
      listed.add(name)
      const entry = await this.get(name)
      if (entry !== null) yield [name, withoutTag(entry.value)]
    }
    for await (const { key, value } of this.#store.range({ prefix: this.#namePrefix })) {
      if (!listed.has(key) && !isPrivateKey(key) && this.#isVisible(value)) yield [key, withoutTag(value)]
    }
  }

  async #deleteAll(names: readonly string[]): Promise<void> {
    const deleteOne = (name: string) =>
      this.#store
        .txn()
        .then(...this.deletions(name))
        .commit()
    await Promise.all(names.map(deleteOne))
  }

  #isVisible(value: string): boolean {
    return value.startsWith(tagStart) ? value.startsWith(this.#tag) : value !== pointer
  }

  #hasOwnTag({ value }: ReturnType<typeof cmp>): Comparison<string>[] {
    return [value.gt(this.#tag), value.lt(this.#tag + afterTag)]
  }
}

/** The entry that was written last. */
export function newestOf(entries: readonly (Entry<string> | null)[]): Entry<string> | null {
  return entries.reduce((newest, entry) => ((entry?.modRevision ?? 0) > (newest?.modRevision ?? 0) ? entry : newest))
}
