// The connection of the console to the cluster, and the login that it uses.
import { type Client, connect } from '../../client/browser.ts'
import { AnyMember } from './any-member.ts'
import { endpointOf } from './node-endpoint.ts'

export type ConsoleLogin = { readonly user: string; readonly password: string } | { readonly token: string } | null

/** What each view gets. `path`: the rest of the address after the name of the view. */
export interface ViewProps {
  readonly session: ConsoleSession
  readonly path: string
}

/** One logged-in session of the console. */
export class ConsoleSession {
  readonly db: Client<Uint8Array>
  readonly user: string | null
  readonly anyMember = new AnyMember((path, address) => this.fetch(path, address), location.host)
  readonly #authorization: string | null

  constructor(credentials: ConsoleLogin) {
    this.db = connect([endpointOf(location)], { valueEncoding: 'bytes', name: 'console', ...credentials })
    this.user = credentials !== null && 'user' in credentials ? credentials.user : null
    this.#authorization = authorizationOf(credentials)
  }

  /** Reads a path of the node at `address` as JSON. */
  async fetch<T>(path: string, address: string): Promise<T> {
    const response = await this.#get(`${location.protocol}//${address}${path}`, AbortSignal.timeout(3_000))
    if (!response.ok) throw new Error(`${address} answered ${response.status}`)
    return (await response.json()) as T
  }

  /** Downloads a backup. The browser keeps it on disk if it is large. */
  async backup(): Promise<Blob> {
    const response = await this.#get('/snapshot')
    if (response.ok) return await response.blob()
    const { error } = (await response.json()) as { readonly error: string }
    throw new Error(error)
  }

  #get(url: string, signal: AbortSignal | null = null): Promise<Response> {
    const headers = this.#authorization === null ? {} : { authorization: this.#authorization }
    return fetch(url, { headers, cache: 'no-store', signal })
  }

  close(): void {
    void this.db.close()
  }
}

function authorizationOf(credentials: ConsoleLogin): string | null {
  if (credentials === null) return null
  if ('token' in credentials) return `Bearer ${credentials.token}`
  const bytes = new TextEncoder().encode(`${credentials.user}:${credentials.password}`)
  return `Basic ${btoa(String.fromCharCode(...bytes))}`
}
