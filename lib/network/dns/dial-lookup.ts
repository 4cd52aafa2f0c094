// Connects the sockets of Node to the `HostResolver` of this thread.
//
// A socket still dials the name, and only gets its addresses from here. So the Host header, the server name of TLS and
// the check of the certificate all use the name.
import dns, { type LookupAddress } from 'node:dns'
import type { LookupFunction } from 'node:net'
import { type Cancel, failCallback } from '../../base/env.ts'
import { clientEnv } from '../../base/process/client-env.ts'
import { HostResolver } from './host-resolver.ts'

let shared: HostResolver | undefined

/** The resolver that all clients and nodes of this thread share. It calls `dns.lookup` as a socket of Node would. */
export function threadResolver(): HostResolver {
  shared ??= new HostResolver(clientEnv(), (name, done) => {
    try {
      dns.lookup(name, { all: true, hints: process.platform === 'win32' ? 0 : dns.ADDRCONFIG }, done)
    } catch (error) {
      clientEnv().defer(() => failCallback(done, error as Error))
    }
  })
  return shared
}

/** The name resolution of one dial. A socket that dials an IP address never uses it. */
export class DialLookup {
  /** Called if a late answer has none of the addresses that are being dialled. */
  onOutdated: (reason: string) => void = () => {}
  readonly #resolver: HostResolver
  #name: string | null = null
  #cancel: Cancel | null = null

  constructor(resolver = threadResolver()) {
    this.#resolver = resolver
  }

  /** Says how DNS hinders this dial; null if it does not. */
  get problem(): string | null {
    return this.#name === null ? null : this.#resolver.problemOf(this.#name)
  }

  /** The option `lookup` of the socket. */
  readonly lookup: LookupFunction = (name, { all }, done) => {
    let dialled: readonly LookupAddress[] | null = null
    this.#name = name
    this.#cancel = this.#resolver.resolve(name, addresses => {
      if (dialled !== null) {
        const isKept = dialled.some(old => addresses.some(({ address }) => address === old.address))
        if (!isKept) this.onOutdated(`the address of ${name} has changed in DNS`)
        return
      }
      dialled = addresses
      const [first] = addresses
      if (first === undefined) {
        const error = new Error(this.problem ?? `DNS has no address for ${name}`)
        this.end()
        done(error, [])
      } else if (all === true) done(null, [...addresses])
      else done(null, first.address, first.family)
    })
  }

  /** Call it when the dial has succeeded or failed. */
  end(): void {
    this.#cancel?.()
    this.#name = null
  }
}
