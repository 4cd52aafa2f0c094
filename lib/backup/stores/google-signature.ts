// Signs a request for Google Cloud Storage with Google's own names for the headers of a V4 signature.
//
// Google accepts Amazon's signature, but ignores `If-None-Match` on a write, and refuses a request that has its own
// precondition beside Amazon's headers. The libraries that sign for Amazon cannot use other names.
import { createHash, createHmac } from 'node:crypto'

const algorithm = 'GOOG4-HMAC-SHA256'

interface GoogleRequest {
  readonly method: string
  /** The URL, which must have no query string. */
  readonly url: string
  /** The headers, with their names in lower case. */
  readonly headers: Readonly<Record<string, string>>
  readonly body: Uint8Array
}

/** Returns the URL and all headers to send. `key`: an HMAC key of Cloud Storage. */
export function signForGoogle(
  { method, url, headers, body }: GoogleRequest,
  key: { readonly accessKeyId: string; readonly secretAccessKey: string },
  isoTime: string
): { readonly url: string; readonly headers: Record<string, string> } {
  const { origin, host, pathname } = new URL(url)
  const path = pathname.replaceAll(/[!'()*]/g, character => `%${character.charCodeAt(0).toString(16).toUpperCase()}`)
  const time = isoTime.replaceAll(/[:-]|\.\d+/g, '')
  const bodyHash = sha256(body)
  const sent = { ...headers, 'x-goog-content-sha256': bodyHash, 'x-goog-date': time }
  const signed = Object.entries({ ...sent, host }).toSorted(([a], [b]) => (a < b ? -1 : 1))
  const names = signed.map(([name]) => name).join(';')
  const canonical = [method, path, '', ...signed.map(header => header.join(':')), '', names, bodyHash].join('\n')
  const scope = [time.slice(0, 8), 'auto', 'storage', 'goog4_request']
  const text = [algorithm, time, scope.join('/'), sha256(canonical)].join('\n')
  let signature = Buffer.from(`GOOG4${key.secretAccessKey}`)
  for (const part of [...scope, text]) signature = createHmac('sha256', signature).update(part).digest()
  const credential = [key.accessKeyId, ...scope].join('/')
  const authorization = `${algorithm} Credential=${credential}, SignedHeaders=${names}, Signature=${signature.toString('hex')}`
  return { url: origin + path, headers: { ...sent, authorization } }
}

function sha256(content: Uint8Array | string): string {
  return createHash('sha256').update(content).digest('hex')
}
