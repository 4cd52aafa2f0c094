// Decides whether a client has proved without a login that it belongs to the cluster: by a certificate of the CA, or by
// the peer secret. With `--require-auth`, any other client needs a login.
//
// This is only the gate. What an admitted client may do is up to users and roles.

import type { IncomingMessage, ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { Env } from '../../base/env.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import type { Link, LinkHandler } from '../../network/net.ts'
import {
  challengeHeader,
  checkProof,
  createChallenge,
  type ProofVerdict,
  proofBytesMax,
  proofHeader,
  proofSubprotocol,
  writeVerdict
} from '../../network/secret-proof.ts'
import { socketAddress } from '../../network/ws-link.ts'
import { type Address, formatAddress, isLoopback } from '../../options/address.ts'
import { domainOf } from '../../options/dns-cluster.ts'
import type { ServerOptions } from '../../options/options.ts'
import { acceptedSecrets } from '../../options/peer-secret.ts'
import type { Audit } from './audit.ts'

interface ClientProofsParts {
  readonly env: Pick<Env, 'after' | 'random'>
  readonly options: ServerOptions
  readonly audit: Pick<Audit, 'refused'>
  /** Whether all clients share one token, which no other proof replaces. */
  readonly needsToken?: () => boolean
}

/** What a proof depends on: an HTTP request, or a call of etcd's API. */
type ProvingRequest = Pick<IncomingMessage, 'headers' | 'socket'>

/** Gets a link, and the refusal that it is due unless it logs in; null if it needs no login to be admitted. */
export type AcceptClient = (link: Link, unproven: StrettoError | null) => LinkHandler

/** As long as a client has for its hello. */
const proofMsMax = 5_000

const stranger = refusal('show a client certificate, the peer secret or a login')

const tokenMissing = new StrettoError(
  'UNAUTHENTICATED',
  'this node requires authentication: give the client the `token` of the cluster',
  { fate: 'not-applied' }
)

export const noUsers = refusal('its cluster has no users, so show a client certificate or the peer secret')

/** Checks the certificates and the proofs of the peer secret of a node's clients. */
export class ClientProofs {
  readonly #parts: ClientProofsParts
  readonly #secrets: readonly Uint8Array[]
  /** The challenge that the next proof on a connection has to answer. */
  readonly #challenges = new WeakMap<Socket, string>()
  readonly #certified = new WeakSet<Socket>()
  /** A challenge counts once, and a request may be checked again. */
  readonly #verdicts = new WeakMap<ProvingRequest, ProofVerdict>()

  constructor(parts: ClientProofsParts) {
    this.#parts = parts
    this.#secrets = acceptedSecrets(parts.options)
  }

  /** An open node answers proofs too, so that a cluster can be closed node by node. */
  get subprotocol(): string | undefined {
    return this.#secrets.length === 0 ? undefined : proofSubprotocol
  }

  /** Passes a WebSocket on, after the exchange of proofs if its client wants one. */
  accept(link: Link, accept: AcceptClient): LinkHandler {
    const hasCertificate = (link.certificate ?? null) !== null
    if (link.subprotocol !== proofSubprotocol) return accept(link, this.#refusal(hasCertificate, null))
    const challenge = createChallenge(this.#parts.env)
    let next: LinkHandler | null = null
    let unproven: StrettoError | null = this.#refusal(hasCertificate, null)
    const report = (): void => {
      if (unproven !== null) this.#parts.audit.refused({ caller: null, address: link.remote ?? '' }, 'proof', unproven)
    }
    const refuse = (): void => {
      report()
      link.close()
    }
    const cancel = this.#parts.env.after(proofMsMax, refuse)
    link.send(Buffer.from(challenge))
    return {
      open: () => {},
      large: bytes => (next === null ? refuse() : next.large?.(bytes)),
      message: bytes => {
        if (next !== null) return next.message(bytes)
        cancel()
        const proof = Buffer.from(bytes.subarray(0, proofBytesMax)).toString()
        const verdict = this.#check(challenge, proof, link.local ?? '', link.certificate !== undefined)
        link.send(writeVerdict(verdict))
        unproven = this.#refusal(hasCertificate, verdict)
        report()
        next = accept(link, unproven)
      },
      closed: by => {
        cancel()
        // A client that dials several nodes closes the slower links before their proofs. That is no refusal.
        next?.closed(by)
      }
    }
  }

  /** Adds a challenge to the response if the request asks for one. */
  offerChallenge({ headers, socket }: ProvingRequest, response: ServerResponse): void {
    if (headers[challengeHeader] === undefined || this.#secrets.length === 0) return
    const challenge = createChallenge(this.#parts.env)
    this.#challenges.set(socket, challenge)
    response.setHeader(challengeHeader, challenge)
  }

  /** The refusal that a request is due unless it has a login; null if it needs none to be admitted. */
  unproven(request: ProvingRequest): StrettoError | null {
    if (!this.#parts.options.requireAuth) return null
    const { socket } = request
    // The port has refused certificates of other CAs. `authorized` is also true for a resumed session without any.
    if (socket instanceof TLSSocket && !this.#certified.has(socket) && socket.getPeerX509Certificate() !== undefined)
      this.#certified.add(socket)
    return this.#refusal(this.#certified.has(socket), this.#verdictOf(request))
  }

  #verdictOf(request: ProvingRequest): ProofVerdict | null {
    const { headers, socket } = request
    const proof = headers[proofHeader]
    if (typeof proof !== 'string') return null
    const challenge = this.#challenges.get(socket)
    if (challenge !== undefined && !this.#verdicts.has(request)) {
      this.#challenges.delete(socket)
      const local = socketAddress(socket.localAddress, socket.localPort)
      this.#verdicts.set(request, this.#check(challenge, proof, local, socket instanceof TLSSocket))
    }
    return this.#verdicts.get(request) ?? { fault: 'the proof answers no challenge of this connection' }
  }

  #check(challenge: string, proof: string, local: string, isSecure: boolean): ProofVerdict {
    return checkProof(this.#secrets, challenge, proof, dialled =>
      isOwnAddress(this.#parts.options, dialled, local, isSecure)
    )
  }

  #refusal(hasCertificate: boolean, verdict: ProofVerdict | null): StrettoError | null {
    if (!this.#parts.options.requireAuth || hasCertificate) return null
    if (verdict === null) return this.#parts.needsToken?.() === true ? tokenMissing : stranger
    return 'mac' in verdict ? null : refusal(verdict.fault)
  }
}

function refusal(reason: string): StrettoError {
  const text = `this node requires authentication: ${reason}; to admit every client, start the nodes with --no-require-auth, or requireAuth: false in code`
  return new StrettoError('UNAUTHENTICATED', text, { fate: 'not-applied' })
}

type AddressOptions = Pick<ServerOptions, 'id' | 'advertise' | 'cluster' | 'hosts' | 'dnsCluster'>

/**
 * Whether a client that has dialled this URL means this node, which it has reached at `local`. Unlike the check of the
 * Host header, this accepts no other IP address: whoever listens there may have passed the proof on.
 */
function isOwnAddress(options: AddressOptions, url: string, local: string, isSecure: boolean): boolean {
  const { id, advertise, cluster, hosts, dnsCluster } = options
  const dialled = addressIn(url.replace(/^wss?:\/\//, ''))
  // The client has verified no certificate, so it has not spoken to this port.
  if (dialled === null || (isSecure && !url.startsWith('wss:'))) return false
  const shared = [...hosts, ...(dnsCluster === null ? [] : [domainOf(dnsCluster)])]
  if (shared.some(host => addressIn(formatAddress({ host, port: 1 }))?.host === dialled.host)) return true
  const isNamed = (own: Address | null): boolean =>
    own?.port === dialled.port && (own.host === dialled.host || (isLoopback(own.host) && dialled.host === 'localhost'))
  return [local, advertise, cluster.get(id) ?? advertise].map(addressIn).some(isNamed)
}

/** With the host in its one spelling; null if the text is no address. */
function addressIn(text: string): Address | null {
  if (!URL.canParse(`http://${text}`)) return null
  const { hostname, port } = new URL(`http://${text}`)
  return { host: hostname.replaceAll(/^\[|[\].]$/g, ''), port: Number(port || 80) }
}
