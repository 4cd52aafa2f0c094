// `stretto import --from-etcd`: copies a running etcd cluster, and follows it until its clients have moved.

import type { ConnectionOptions } from 'node:tls'
import { errorText, systemErrorCode, UsageError } from '../../../lib/base/errors/usage-error.ts'
import { type Client, StrettoError } from '../../../lib/client/client.ts'
import { grpcCode } from '../../../lib/etcd/errors.ts'
import { GrpcClient, GrpcError, noOutcome } from '../../../lib/etcd/import/grpc-client.ts'
import { authenticateRequest, authenticateResponse, nothing, statusResponse } from '../../../lib/etcd/wire/messages.ts'
import { EtcdImporter } from '../../../lib/import/etcd-import.ts'
import { clientDialling } from '../../../lib/network/tls/dial.ts'
import { refuseCredentials } from '../../../lib/options/address.ts'
import { readOptionPath } from '../../../lib/options/paths.ts'
import { secretInEnvironment } from '../input/read-secret.ts'
import { commandTlsTerms } from '../options/tls-options.ts'
import { type Output, printJson, printLine } from '../output/print.ts'
import { CommandError, exitCode } from '../process/exit-code.ts'
import { stopOnSignal } from '../process/process-end.ts'

interface ImportOptions {
  readonly endpoints: string
  /** Continues after the first importer, until a signal arrives. */
  readonly follow: boolean
  readonly output: Output
}

interface EtcdSource {
  readonly urls: readonly string[]
  /** The TLS options for the next connection. */
  readonly tls: () => ConnectionOptions
}

const retryMs = 500
/** A call that ended without a status, that reached no leader, or whose login has expired. */
const outages: ReadonlySet<number> = new Set([noOutcome, grpcCode.unavailable, grpcCode.unauthenticated])

/** No endpoint answers, and one has refused the password: it will not accept it later. */
class RefusedLogin extends CommandError {}

/** The environment is that of etcdctl. @throws UsageError, CommandError */
export async function importFromEtcd(
  db: Client<Uint8Array>,
  { endpoints, follow, output }: ImportOptions
): Promise<void> {
  const stop = new AbortController()
  stopOnSignal(() => stop.abort(new CommandError(exitCode.interrupted, 'interrupted: run it again to copy everything')))
  const urls = endpoints.split(',').map(endpointOf)
  const source = { urls, tls: urls.some(url => url.startsWith('https:')) ? readEtcdTls() : () => ({}) }
  const importer = new EtcdImporter(await connectFirst(source), db)
  importer.onStoreOutage = error => process.stderr.write(`${errorText(error)}; retrying until Ctrl-C\n`)
  try {
    await importer.copy(stop.signal)
    report(
      importer,
      output,
      `${importer.keys} keys and ${importer.leases} leases copied, as of revision ${importer.revision} of etcd`
    )
    if (!follow) return
    if (output !== 'json') printLine('following changes: stop the clients that write to etcd, then press Ctrl-C')
    await followAll(importer, source, stop.signal)
    report(importer, output, `${importer.changes} changes copied: all up to revision ${importer.revision} of etcd`)
  } finally {
    importer.etcd.close()
  }
}

function report({ keys, leases, changes, revision }: EtcdImporter, output: Output, text: string): void {
  if (output === 'json') printJson({ keys, leases, changes, revision })
  else printLine(text)
}

/** Continues at another endpoint when one fails, and waits while none answers. */
async function followAll(importer: EtcdImporter, source: EtcdSource, stop: AbortSignal): Promise<void> {
  for (;;) {
    try {
      return await importer.follow(stop)
    } catch (error) {
      if (!isOutage(error)) throw error
      importer.etcd.close()
      importer.etcd = await reconnect(source, stop)
    }
  }
}

/** Tries again until an endpoint answers, or the user gives up. */
async function reconnect(source: EtcdSource, stop: AbortSignal): Promise<GrpcClient> {
  for (let isReported = false; ; isReported = true) {
    await new Promise(resolve => setTimeout(resolve, retryMs))
    try {
      return await connectFirst(source)
    } catch (error) {
      if (stop.aborted || error instanceof RefusedLogin) throw error
      if (!isReported) process.stderr.write(`${errorText(error)}; retrying until Ctrl-C\n`)
    }
  }
}

function isOutage(error: unknown): boolean {
  if (error instanceof GrpcError) return outages.has(error.code)
  // The connection is lost.
  const isOwn = error instanceof StrettoError || error instanceof CommandError || error instanceof UsageError
  return !isOwn && systemErrorCode(error) !== undefined
}

function endpointOf(text: string): string {
  refuseCredentials(text)
  const url = /^https?:\/\//.test(text.trim()) ? text.trim() : `${isTls() ? 'https' : 'http'}://${text.trim()}`
  if (!URL.canParse(url)) throw new UsageError(`invalid endpoint '${text}' in --from-etcd: write host:port,...`)
  return url
}

/** An empty variable counts as not set. */
function isTls(): boolean {
  const { ETCDCTL_CACERT = '', ETCDCTL_CERT = '' } = process.env
  return ETCDCTL_CACERT !== '' || ETCDCTL_CERT !== ''
}

/** The first endpoint that answers and has a leader. @throws CommandError */
async function connectFirst({ urls, tls }: EtcdSource): Promise<GrpcClient> {
  const reasons: string[] = []
  let isRefused = false
  for (const url of urls) {
    const client = new GrpcClient(url, tls())
    // A member that loses contact with the others ends the watch, which would wait for ever.
    client.metadata = { hasleader: 'true' }
    try {
      await logIn(client)
      await client.call('Maintenance/Status', [nothing, statusResponse], {})
      return client
    } catch (error) {
      client.close()
      isRefused ||= error instanceof GrpcError && error.code === grpcCode.invalidArgument
      reasons.push(`${url}: ${errorText(error)}`)
    }
  }
  const text = `no endpoint of etcd answers: ${reasons.join('; ')}`
  throw new (isRefused ? RefusedLogin : CommandError)(exitCode.unavailable, text)
}

function readEtcdTls(): EtcdSource['tls'] {
  const names = { ca: 'ETCDCTL_CACERT', cert: 'ETCDCTL_CERT', key: 'ETCDCTL_KEY' }
  const read = (part: keyof typeof names): string | undefined =>
    readOptionPath(names[part], `tls-${part}`, process.env[names[part]] ?? '') || undefined
  return clientDialling({ ca: read('ca'), cert: read('cert'), key: read('key') }, { ...commandTlsTerms, names })
}

async function logIn(client: GrpcClient): Promise<void> {
  const [name = '', ...rest] = secretInEnvironment('ETCDCTL_USER').split(':')
  if (name === '') return
  const isSet = process.env['ETCDCTL_PASSWORD'] !== undefined
  const request = { name, password: isSet ? secretInEnvironment('ETCDCTL_PASSWORD') : rest.join(':') }
  try {
    const { token } = await client.call('Auth/Authenticate', [authenticateRequest, authenticateResponse], request)
    client.metadata = { ...client.metadata, authorization: token }
  } catch (error) {
    // Without users, etcd serves everybody.
    if (!(error instanceof GrpcError && error.code === grpcCode.failedPrecondition)) throw error
  }
}
