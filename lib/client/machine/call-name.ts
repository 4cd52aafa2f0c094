// Carries the name of a defined machine's call beside its bytes, from `machineClient` to the tracing channel.
//
// A client does not know which kind of machine it talks to. If it read a name from the bytes, it could publish the data
// of a deterministic machine.

type NamedBytes = Uint8Array & { callName?: string | undefined }

/** Changes and returns `bytes`. */
export function withCallName(bytes: NamedBytes, name: string | undefined): Uint8Array {
  if (bytes.callName !== name) bytes.callName = name
  return bytes
}

export function callNameOf(request: unknown): string | undefined {
  return (request as NamedBytes | undefined)?.callName
}
