// A map for very many string keys. V8 copies a whole `Map` when it doubles, which stalls a node for 20 to
// 30 ms at 65,536 keys.

const shards = 64
/** The end of a key, which usually differs most. */
const hashedLength = 24

/** A map with string keys that spreads its entries over many small maps, so that growing never pauses for long. */
export class ShardedMap<Value> {
  readonly #shards = Array.from({ length: shards }, () => new Map<string, Value>())

  get size(): number {
    let size = 0
    for (const shard of this.#shards) size += shard.size
    return size
  }

  get(key: string): Value | undefined {
    return this.#shardOf(key).get(key)
  }

  set(key: string, value: Value): void {
    this.#shardOf(key).set(key, value)
  }

  delete(key: string): void {
    this.#shardOf(key).delete(key)
  }

  /** In no particular order. */
  *values(): Generator<Value, undefined> {
    for (const shard of this.#shards) yield* shard.values()
  }

  #shardOf(key: string): Map<string, Value> {
    return this.#shards[shardNumberOf(key)]!
  }
}

/** A command looks its key up in several maps, one after the other, so the last result is kept. */
const last = { key: '', shardNumber: 0 }

function shardNumberOf(key: string): number {
  if (key === last.key) return last.shardNumber
  let hash = 0
  for (let at = Math.max(0, key.length - hashedLength); at < key.length; at++) {
    hash = Math.imul(hash ^ key.charCodeAt(at), 0x01000193)
  }
  last.key = key
  return (last.shardNumber = (hash ^ (hash >>> 15)) & (shards - 1))
}
