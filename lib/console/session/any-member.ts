// Reads what any member can answer, so that the console outlives the node that has served its page.
import type { NodeStatus } from '../../node/status.ts'

type Fetch = <T>(path: string, address: string) => Promise<T>

/** Asks one node for as long as it answers, and then changes to the member that answers first. */
export class AnyMember {
  readonly #fetch: Fetch
  readonly #pageAddress: string
  #address: string
  #memberAddresses: readonly string[] = []

  constructor(fetch: Fetch, pageAddress: string, firstAddress = pageAddress) {
    this.#fetch = fetch
    this.#pageAddress = pageAddress
    this.#address = firstAddress
  }

  /** The node that has answered last. */
  get address(): string {
    return this.#address
  }

  /** Reads the status of a node, and remembers the members that it lists. */
  async status(): Promise<NodeStatus> {
    const status = await this.fetch<NodeStatus>('/status')
    // A node that is starting lists no members.
    if (status.members.length > 0) this.#memberAddresses = status.members.map(({ address }) => address)
    return status
  }

  /** Reads a path as JSON. If no node answers, it rejects with the error of the node that was asked first. */
  async fetch<T>(path: string): Promise<T> {
    const first = this.#address
    try {
      return await this.#fetch<T>(path, first)
    } catch (error) {
      const others = [...new Set([this.#pageAddress, ...this.#memberAddresses])].filter(other => other !== first)
      const answers = others.map(async address => ({ address, body: await this.#fetch<T>(path, address) }))
      const answer = await Promise.any(answers).catch(() => null)
      if (answer === null) throw error
      this.#address = answer.address
      return answer.body
    }
  }
}
