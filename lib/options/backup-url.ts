// Reads the URL of a continuous backup and the AWS variables. A typo in them would name a different, empty location, so
// they are checked like paths. No error quotes a value that may contain a secret.
import { join, resolve, sep } from 'node:path'
import { fileURLToPath } from 'node:url'
import { UsageError } from '../base/errors/usage-error.ts'
import { checkWord } from '../base/text/pasted-value.ts'
import { checkPathText, readPath } from './paths.ts'

export type Variables = Readonly<Record<string, string | undefined>>

export interface S3Credentials {
  readonly accessKeyId: string
  readonly secretAccessKey: string
  readonly sessionToken?: string
}

export interface BucketAddress {
  readonly bucket: string
  readonly region: string
  /** The URL of a service other than Amazon's; null for Amazon's. */
  readonly service: string | null
  /** Whether the bucket is named in the host or in the path; null chooses what the service usually needs. */
  readonly addressStyle: 'virtual' | 'path' | null
}

/** `keys`: null if the platform provides them. */
type Bucket = BucketAddress & { readonly keys: S3Credentials | null }

type BackupLocation = { readonly directory: string } | (Bucket & { readonly prefix: string })

const source = 'the URL of the backup'
const forms = 'write s3://BUCKET/PREFIX, or a directory as file:///mnt/backup/stretto'
const bucketPattern = /^s3:\/\/([a-z0-9][a-z0-9.-]{1,61}[a-z0-9])(?:\/(.*))?$/

const prefixFaults: readonly (readonly [pattern: RegExp, fault: string])[] = [
  [/:\/\//, 'names several places: write only one'],
  [/\?\w+=/, 'has parameters: set AWS_REGION and AWS_ENDPOINT_URL instead'],
  [/(?:^|\/)\.{0,2}\/|(?:^|\/)\.{1,2}$/, "has two slashes in a row, '.' or '..' in its prefix: remove them"]
]

/** Whether an argument is meant as the URL of a continuous backup, and not as the name of a file. */
export function isStoreUrl(text: string): boolean {
  return /^(?:s3:|file:|[a-z][a-z\d+.-]*:\/\/)/i.test(text)
}

/** @throws UsageError */
export function readBackupUrl(url: string, variables: Variables): BackupLocation {
  checkWord(source, url)
  if (/^file:\/\/\/./.test(url)) return { directory: readDirectory(url) }
  const [, bucket, path = ''] = bucketPattern.exec(url) ?? []
  if (bucket === undefined) {
    if (!/[@?]/.test(url)) throw new UsageError(`'${url}' is not a valid backup location: ${forms}`)
    throw new UsageError(`${source} has credentials or parameters, which belong in the AWS variables: ${forms}`)
  }
  const prefix = path.replace(/\/+$/, '')
  const fault = prefixFaults.find(([pattern]) => pattern.test(prefix))?.[1]
  if (fault !== undefined) throw new UsageError(`${source} ${fault}`)
  checkPathText(source, prefix)
  return { prefix: prefix === '' ? '' : `${prefix}/`, ...readBucket(url, bucket, variables) }
}

/** Whether a valid URL names this directory or one below it. Symbolic links are not followed. */
export function isInDirectory(url: string, directory: string): boolean {
  return url.startsWith('file:') && join(readDirectory(url), sep).startsWith(join(resolve(directory), sep))
}

function readDirectory(url: string): string {
  let path: string
  try {
    // `?` and `#` would end the path, and so hide a comment or a parameter after it.
    path = fileURLToPath(url.replaceAll(/[?#]/g, encodeURIComponent))
  } catch {
    throw new UsageError(`'${url}' is not a valid backup location: ${forms}`)
  }
  return readPath(source, path)
}

function readBucket(url: string, bucket: string, variables: Variables): Bucket {
  /** The first of these variables that is set. */
  const read = (names: readonly string[], isValid: (value: string) => boolean, expected: string): string | null => {
    const name = names.find(each => variables[each])
    if (name === undefined) return null
    const value = checkWord(name, variables[name]!)
    if (!isValid(value)) throw new UsageError(`${name} must be ${expected}`)
    return value
  }
  const isAscii = (value: string): boolean => /^[ -~]+$/.test(value) && !/\s#|\$\{|\{\{/.test(value)
  const readKey = (name: string) => read([name], isAscii, 'ASCII text without a comment or a placeholder')
  const accessKeyId = readKey('AWS_ACCESS_KEY_ID')
  const secretAccessKey = readKey('AWS_SECRET_ACCESS_KEY')
  const sessionToken = readKey('AWS_SESSION_TOKEN')
  if ((accessKeyId === null) !== (secretAccessKey === null))
    throw new UsageError(`${url} needs the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and only one is set`)
  const isRegion = (value: string): boolean => /^[\w-]+$/.test(value) && !/^(?:undefined|null)$/.test(value)
  const region = read(['AWS_REGION', 'AWS_DEFAULT_REGION'], isRegion, 'a region, such as eu-west-1') ?? 'us-east-1'
  const service = read(
    ['AWS_ENDPOINT_URL_S3', 'AWS_ENDPOINT_URL'],
    value => /^https?:\/\/[^\s@?#${}]+$/i.test(value) && URL.canParse(value),
    'a URL without credentials or parameters, such as https://s3.example.org'
  )
  const isStyle = (value: string): boolean => ['virtual', 'path', 'auto'].includes(value)
  const style = read(['AWS_S3_ADDRESSING_STYLE'], isStyle, 'virtual, path or auto')
  const keys =
    accessKeyId === null || secretAccessKey === null
      ? null
      : { accessKeyId, secretAccessKey, ...(sessionToken !== null && { sessionToken }) }
  return { bucket, region, service, addressStyle: style === 'virtual' || style === 'path' ? style : null, keys }
}
