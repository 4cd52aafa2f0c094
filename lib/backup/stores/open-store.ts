// Opens the directory or the bucket that the URL of a continuous backup names.
import { setMaxListeners } from 'node:events'
import { realEnv } from '../../base/process/real-env.ts'
import { readBackupUrl, type Variables } from '../../options/backup-url.ts'
import { DirectoryStore } from './directory-store.ts'
import type { ObjectStore } from './object-store.ts'
import { connectS3, platformCredentials } from './s3-endpoint.ts'
import { S3Store } from './s3-store.ts'

/**
 * Sends no request. `signal` aborts all later requests of the store.
 * @throws UsageError
 */
export function openObjectStore(
  url: string,
  variables: Variables,
  signal: AbortSignal = new AbortController().signal
): ObjectStore {
  const location = readBackupUrl(url, variables)
  if ('directory' in location) return new DirectoryStore(url, location.directory, realEnv(), signal)
  const { prefix, keys, ...address } = location
  const credentials = keys === null ? platformCredentials(url) : () => Promise.resolve(keys)
  const send = connectS3({ ...address, credentials }, () => new Date().toISOString())
  const service = address.service === null ? undefined : new URL(address.service).host
  // Each request in progress adds a listener to the signal, and Node would warn of more than ten.
  setMaxListeners(0, signal)
  return new S3Store({ url, service, prefix, send, env: realEnv(), signal })
}
