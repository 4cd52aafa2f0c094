// Keeps the requests of `jsonClient` from a machine that is no `jsonMachine`, and would misread them.
//
// The bytes cannot tell: a machine with bytes may have commands of its own that begin like a value. So a mark travels
// beside them, also through a `ByteClient` of the application.
import { StrettoError } from '../../base/errors/errors.ts'

type RequestBytes = Uint8Array & { isValue?: true }

/** Changes and returns `bytes`. */
export function asValueRequest(bytes: RequestBytes): Uint8Array {
  bytes.isValue = true
  return bytes
}

export function isValueRequest(request: unknown): boolean {
  return (request as RequestBytes | undefined)?.isValue === true
}

export function noJsonMachineError(): StrettoError {
  const step = 'call `propose` and `query` of the connection with JSON.stringify(value), and parse the answer'
  return new StrettoError('BAD_REQUEST', `jsonClient is only for a jsonMachine: ${step}`, { fate: 'not-applied' })
}
