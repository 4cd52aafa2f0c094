// Divides entries into batches that are small enough to be written concurrently.

const batchEntriesMax = 500
const batchBytesMax = 4_194_304

export async function* batchesOf<Item extends { readonly value: Uint8Array }>(
  entries: AsyncIterable<Item> | Iterable<Item>
): AsyncGenerator<readonly Item[]> {
  let batch: Item[] = []
  let bytes = 0
  for await (const entry of entries) {
    batch.push(entry)
    bytes += entry.value.length
    if (batch.length < batchEntriesMax && bytes < batchBytesMax) continue
    yield batch
    batch = []
    bytes = 0
  }
  if (batch.length > 0) yield batch
}
