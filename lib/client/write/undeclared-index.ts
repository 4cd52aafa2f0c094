// Explains a write that an index has refused which the application does not declare. Such an index outlasts the release
// that has added it, so nothing in the application's code leads to the cause.
import { type ErrorDetails, StrettoError } from '../../base/errors/errors.ts'
import { indexLabelPattern } from '../../base/errors/parsed-texts.ts'
import type { ClientContext } from '../connection/requests.ts'
import { binary, type Namespace, pooledBinary } from '../values/encoding.ts'

/** Returns a promise that rejects with the refusal, and with advice if there is any. Returns null for other errors. */
export function explainIndexRefusal(
  { mayDeclareIndex }: ClientContext,
  namespace: Namespace | null,
  refusal: StrettoError
): Promise<never> | null {
  const id = refusal.reason && indexLabelPattern.exec(refusal.message)?.[1]
  // Gateways and tools copy bytes for others, and are not expected to declare anything.
  const copiesBytes = namespace === null || namespace.codec === binary || namespace.codec === pooledBinary
  if (id === undefined || (copiesBytes && mayDeclareIndex === undefined)) return null
  return Promise.resolve(mayDeclareIndex?.(Number(id))).then(mayBeOwn => {
    if (mayBeOwn) throw refusal
    const details: ErrorDetails = refusal
    const advice = `if no release needs it any more, run \`stretto index drop ${id}\``
    const text = `${refusal.message}; this program does not declare that index: ${advice}`
    throw new StrettoError(refusal.code, text, details)
  })
}
