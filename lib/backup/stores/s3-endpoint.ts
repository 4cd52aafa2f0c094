// Signs the requests to a bucket and sends them over the network.
import { AwsV4Signer } from 'aws4fetch'
import { concatBytes } from '../../base/bytes.ts'
import { errorText, UsageError } from '../../base/errors/usage-error.ts'
import { defaultDialOptions } from '../../network/tls/context.ts'
import type { BucketAddress, S3Credentials } from '../../options/backup-url.ts'
import { signForGoogle } from './google-signature.ts'
import type { SendS3Request } from './s3-store.ts'
import { fetchVerified } from './verified-fetch.ts'

interface S3Endpoint extends BucketAddress {
  /** Called for each request, since temporary credentials expire. */
  readonly credentials: () => Promise<S3Credentials>
}

/** The URL of the bucket, with a slash at its end. */
export function bucketUrl({ bucket, region, service, addressStyle }: BucketAddress): string {
  const domain = region.startsWith('cn-') ? 'amazonaws.com.cn' : 'amazonaws.com'
  const { protocol, host, pathname } = new URL(service ?? `https://s3.${region}.${domain}`)
  const path = pathname.replace(/\/*$/, '/')
  // By default, the bucket is part of the host name only at Amazon, and only if it has no dot, which Amazon's wildcard
  // certificate would not cover. Other services often have no DNS name for a bucket, so it goes into the path.
  const style = addressStyle ?? (service === null && !bucket.includes('.') ? 'virtual' : 'path')
  return style === 'virtual' ? `${protocol}//${bucket}.${host}${path}` : `${protocol}//${host}${path}${bucket}/`
}

/** Google's equivalent of `If-None-Match: *`: the object is written only if it does not exist. */
const absentAtGoogle = { 'x-goog-if-generation-match': '0' }

/** Recognizes Google Cloud Storage by its host name or, behind a gateway, by the form of its access key ids. */
export function isGoogle(url: string, { accessKeyId }: Pick<S3Credentials, 'accessKeyId'>): boolean {
  return /\.googleapis\.com\.?$/.test(new URL(url).hostname) || /^GOOG[A-Z\d]{16,}$/.test(accessKeyId)
}

/** Returns a function that signs and sends one request. `isoTime` reads the wall clock, for Google's signatures. */
export function connectS3(endpoint: S3Endpoint, isoTime: () => string): SendS3Request {
  const base = bucketUrl(endpoint)
  const { region } = endpoint
  const cache = new Map<string, ArrayBuffer>()
  return async ({ method, key, query, headers = {}, body }, signal, progressed) => {
    const search = Object.entries(query ?? {}).map(([name, value]) => `${name}=${encodeURIComponent(value)}`)
    const url = `${base}${key.split('/').map(encodeURIComponent).join('/')}${query ? `?${search.join('&')}` : ''}`
    const credentials = await endpoint.credentials()
    // The signer caches a new key for each day and each set of credentials, and never removes the old ones.
    if (cache.size > 1) cache.clear()
    const { 'if-none-match': condition, ...others } = headers
    const signed =
      condition === '*' && isGoogle(base, credentials)
        ? signForGoogle({ method, url, headers: { ...others, ...absentAtGoogle }, body: body! }, credentials, isoTime())
        : await new AwsV4Signer({ ...credentials, service: 's3', region, cache, method, url, headers }).sign()
    signal.throwIfAborted()
    const content = body && { body: body as Uint8Array<ArrayBuffer> }
    // The global `fetch` uses the proxy and the dispatcher of the process.
    const response = await fetchVerified(
      signed.url,
      overHttp1({
        method,
        headers: signed.headers,
        signal,
        redirect: 'manual',
        ...content
      })
    )
    const pieces: Uint8Array[] = []
    for await (const piece of response.body ?? []) {
      pieces.push(piece)
      progressed()
    }
    const otherRegion = response.headers.get('x-amz-bucket-region') ?? region
    const isMisdirected = [301, 307, 400].includes(response.status) && otherRegion !== region
    return {
      status: response.status,
      bytes: concatBytes(pieces),
      ...(isMisdirected && { otherRegion }),
      // Only a DELETE is evidence: R2 has no versioning, but names a version in its answer to a PUT.
      ...(method === 'DELETE' && { isVersioned: showsVersioning(response.headers) })
    }
  }
}

/** With suspended versioning, the earlier versions stay. Amazon then names the version `null`, but sets the marker. */
function showsVersioning(headers: Headers): boolean {
  return headers.get('x-amz-delete-marker') === 'true' || (headers.get('x-amz-version-id') ?? 'null') !== 'null'
}

interface Dispatcher {
  dispatch(options: object, handler: object): boolean
}

/**
 * Passes each request to the global dispatcher of `fetch`, with HTTP/2 turned off. undici has two versions of its
 * handler interface, and keeps the dispatcher for each under a global symbol of its own.
 */
const http1Dispatcher: Dispatcher = {
  dispatch(options, handler) {
    const key = Symbol.for(`undici.globalDispatcher.${'onRequestStart' in handler ? 2 : 1}`)
    return (globalThis as Record<symbol, Dispatcher>)[key]!.dispatch({ ...options, allowH2: false }, handler)
  }
}

/**
 * Makes a request use HTTP/1.1. From Node.js 26 on, `fetch` prefers HTTP/2, and would send a retry over the same
 * connection that has stopped answering. The added property is not enumerable, because the options may be copied to
 * another thread, which is impossible for a dispatcher.
 */
export function overHttp1(init: RequestInit): RequestInit {
  const prefersHttp2 = Number.parseInt(process.versions['undici'] ?? '0', 10) >= 8
  return prefersHttp2 ? Object.defineProperty(init, 'dispatcher', { value: http1Dispatcher }) : init
}

const providerPackage = '@aws-sdk/credential-provider-node'

interface ProviderPackage {
  readonly defaultProvider: (options: object) => S3Endpoint['credentials']
}

/**
 * The credentials that the platform provides: profiles, and the roles of ECS, EKS and EC2. The AWS SDK finds and renews
 * them, and nothing is requested before the first call. It is an optional peer, which bundlers must not look for, so it
 * is loaded by Node's own `require`: from beside the running script, or from the working directory.
 * @throws UsageError if the package is not installed
 */
export function platformCredentials(url: string): S3Endpoint['credentials'] {
  const { createRequire } = process.getBuiltinModule('node:module')
  const { realpathSync } = process.getBuiltinModule('node:fs')
  const { Agent } = process.getBuiltinModule('node:https')
  // The SDK contacts the token services of AWS through this agent, which always verifies certificates. The default
  // agent would skip that if NODE_TLS_REJECT_UNAUTHORIZED is 0.
  const clientConfig = { requestHandler: { httpsAgent: new Agent(defaultDialOptions()) } }
  for (const importer of [() => realpathSync(process.argv[1]!), () => `${process.cwd()}/`]) {
    let provide: S3Endpoint['credentials']
    try {
      provide = (createRequire(importer())(providerPackage) as ProviderPackage).defaultProvider({ clientConfig })
    } catch {
      continue
    }
    return async () => {
      refuseUnverifiedCredentials()
      return await provide().catch((error: unknown) => {
        const advice = 'set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE, or give this machine a role'
        throw new Error(`there are no credentials (${errorText(error)}): ${advice}`)
      })
    }
  }
  const forRoles = `for roles and profiles, install the package ${providerPackage}`
  throw new UsageError(`${url} needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; ${forRoles}`)
}

/**
 * Refuses to fetch the credentials of a container over TLS without verification. The SDK does not use our agent for
 * that endpoint. ECS and EKS are not affected, because they serve it without TLS.
 */
function refuseUnverifiedCredentials(): void {
  const { AWS_CONTAINER_CREDENTIALS_FULL_URI: endpoint = '', NODE_TLS_REJECT_UNAUTHORIZED: verifies } = process.env
  if (verifies !== '0' || !/^https:/i.test(endpoint)) return
  throw new UsageError(
    'the AWS SDK would not verify the server of AWS_CONTAINER_CREDENTIALS_FULL_URI: ' +
      'remove NODE_TLS_REJECT_UNAUTHORIZED=0, and name a private CA in NODE_EXTRA_CA_CERTS'
  )
}
