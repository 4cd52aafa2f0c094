// Decodes what `serialize` of `node:v8` has encoded, so that each binary part has a buffer of its own.
import v8 from 'node:v8'

/** Node documents this method for subclasses, but its types lack it. */
const readHostObject = '_readHostObject'

interface HostObjectReader extends v8.DefaultDeserializer {
  [readHostObject](): ArrayBufferView
}

/** Node's own `deserialize` returns views into its input, so the transfer of one part would empty all others. */
export function deserialize(bytes: Uint8Array): unknown {
  // Bun has no deserializer classes, and its function copies.
  if ('bun' in process.versions) return v8.deserialize(bytes)
  const reader = new v8.DefaultDeserializer(bytes) as HostObjectReader
  const readView = reader[readHostObject].bind(reader)
  reader[readHostObject] = () => withOwnBuffer(readView())
  reader.readHeader()
  return reader.readValue()
}

function withOwnBuffer(view: ArrayBufferView): ArrayBufferView {
  const buffer = view.buffer.slice(view.byteOffset, view.byteOffset + view.byteLength)
  return Buffer.isBuffer(view)
    ? Buffer.from(buffer)
    : (Reflect.construct(view.constructor, [buffer]) as ArrayBufferView)
}
