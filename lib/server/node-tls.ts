// TLS of a node: on its port, and for what it dials itself. Changed certificate files are taken over while it runs.
import { X509Certificate } from 'node:crypto'
import type { Server as HttpServer } from 'node:http'
import type { ConnectionOptions } from 'node:tls'
import type { Cancel, Env } from '../base/env.ts'
import { errorText } from '../base/errors/usage-error.ts'
import type { Guard } from '../base/process/guard.ts'
import { isIssuedForHost } from '../network/tls/context.ts'
import { checkTlsTexts, namesOfSources, readTlsTexts } from '../network/tls/credentials.ts'
import { nodeDialOptions } from '../network/tls/dial.ts'
import { anyNode, identityOf } from '../network/tls/identity.ts'
import { refuseHalfWritten } from '../network/tls/pem.ts'
import { serveTls, type TlsPort } from '../network/tls/port.ts'
import type { WsNetOptions } from '../network/ws-net.ts'
import { parseAddress } from '../options/address.ts'
import type { ServerOptions } from '../options/options.ts'
import type { ServerTls } from '../options/tls-options.ts'

/**
 * Interval at which the files are read again. Polling works also where they are links that change, as in Kubernetes.
 */
const certificatePollMs = 10_000
const dayMs = 86_400_000
const expiryNoticeDays = 14

interface NodeTlsParts {
  readonly env: Env
  readonly options: Pick<ServerOptions, 'id' | 'advertise' | 'insecure' | 'tls' | 'etcdApi'>
  readonly warn: (line: string) => void
  readonly log: { info(facts: object, text: string): void }
}

/** How a node with these options dials other nodes. `current` returns the settings for the certificates in use. */
export function tlsDialling(
  { tls, insecure }: Pick<ServerOptions, 'tls' | 'insecure'>,
  current: () => ConnectionOptions
): Pick<WsNetOptions, 'scheme' | 'tls'> {
  if (tls === null) return {}
  // While a cluster changes to TLS, some nodes speak plaintext.
  return { scheme: insecure ? 'either' : 'wss', tls: current }
}

/** The current TLS credentials of a node, which it reloads when their files change. */
export class NodeTls {
  /** Called when certificates have been taken over. */
  onApplied = (): void => {}
  readonly #parts: NodeTlsParts
  #active: ServerTls | null
  #dialOptions: ConnectionOptions = {}
  #port: TlsPort | null = null
  #timer: Cancel | null = null
  /** Why the files were not taken over: the same text for each time in a row that they were read, up to three. */
  #faults: readonly string[] = []
  #announcedDays: number | null = null

  constructor(parts: NodeTlsParts) {
    this.#parts = parts
    this.#active = parts.options.tls
    if (this.#active !== null) this.#dialOptions = nodeDialOptions(this.#active.credentials)
  }

  /** When the certificate or a CA of its chain expires, in milliseconds since 1970; null without TLS. */
  get expiresAt(): number | null {
    return this.#active?.credentials.expiresAt ?? null
  }

  /** For the nets with which this node dials other nodes, and itself. */
  get dialling(): Pick<WsNetOptions, 'scheme' | 'tls'> {
    return tlsDialling(this.#parts.options, () => this.#dialOptions)
  }

  /** The certificates in use; null without TLS. */
  get active(): ServerTls | null {
    return this.#active
  }

  serve(server: HttpServer, guard: Guard): void {
    if (this.#active === null) return
    const { insecure: plaintext, etcdApi: http2 } = this.#parts.options
    this.#port = serveTls(server, this.#active.credentials, { plaintext, http2, guard })
    this.#checkAddress()
    this.#check()
  }

  /** Takes over the certificates of reloaded options. TLS is not turned on or off. */
  apply(tls: ServerTls | null): void {
    if (tls === null || this.#active === null) return
    const isChanged = tls.credentials.cert !== this.#active.credentials.cert
    this.#active = tls
    this.#faults = []
    this.#dialOptions = nodeDialOptions(tls.credentials)
    this.#port?.setCredentials(tls.credentials)
    this.onApplied()
    if (!isChanged) return
    const expires = new Date(tls.credentials.expiresAt).toISOString()
    this.#parts.log.info({ event: 'certificate', expires }, `new certificate in use, valid until ${expires}`)
    this.#checkAddress()
  }

  /** Other nodes accept the certificate for the node that it names, clients only for the address that they dial. */
  #checkAddress(): void {
    const { id, advertise } = this.#parts.options
    const { host } = parseAddress(advertise)
    const certificate = new X509Certificate(this.#active!.credentials.cert)
    // Clients accept it for the name by which they have found the cluster.
    if (identityOf(certificate).node === anyNode) return
    if (isIssuedForHost(certificate, host)) return
    const remedy = `issue one with 'stretto certs --renew --cluster ${id}=${advertise}'`
    this.#parts.warn(
      `the certificate of this node is not valid for its address ${host}, so that clients refuse it: ${remedy}`
    )
  }

  stop(): void {
    this.#timer?.()
    this.#timer = null
    this.#port = null
  }

  #check(): void {
    this.#announceExpiry()
    this.#timer = this.#parts.env.after(certificatePollMs, () => {
      void this.#readFiles().then(() => {
        if (this.#port !== null) this.#check()
      })
    })
  }

  /** The files change one after the other: a fault is reported where it is still there at the next look, and once. */
  async #readFiles(): Promise<void> {
    const active = this.#active!
    const { files, credentials } = active
    try {
      const texts = await readTlsTexts(files)
      refuseHalfWritten(texts, credentials, namesOfSources(files))
      const isSame = texts.cert === credentials.cert && texts.key === credentials.key && texts.ca === credentials.ca
      const read = isSame ? null : await checkTlsTexts(texts, files, this.#parts.options.id)
      // A reload may have named other files meanwhile.
      if (this.#active !== active) return
      this.#faults = []
      if (read !== null && this.#port !== null) this.apply({ files, credentials: read })
    } catch (error) {
      const text = errorText(error)
      this.#faults = this.#faults[0] === text ? [...this.#faults, text].slice(0, 3) : [text]
      if (this.#faults.length === 2) this.#parts.warn(`${text}; the previous certificate remains in use`)
    }
  }

  /** Once a day, from two weeks before. */
  #announceExpiry(): void {
    const { expiresAt, expiringCa } = this.#active!.credentials
    const days = Math.floor((expiresAt - Date.now()) / dayMs)
    if (days >= expiryNoticeDays || days === this.#announcedDays) return
    this.#announcedDays = days
    const when = days < 0 ? 'has expired: other nodes and clients refuse it' : `expires in ${days + 1} days or less`
    const cause = expiringCa === undefined ? '' : `; it ends with the CA '${expiringCa}', so renew that CA first`
    this.#parts.warn(`the certificate of this node ${when}${cause}`)
  }
}
