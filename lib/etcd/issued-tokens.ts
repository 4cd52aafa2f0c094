// The tokens of logins, which all nodes accept. A client that logs in again gets the same one.
import type { NodeView } from './node-view.ts'

/** How long a token is valid. It is issued again during the first half. */
const tokenMs = 30 * 24 * 3_600_000
/** About as many as the table of users can hold. */
const tokensMax = 32_768

interface IssuedToken {
  readonly name: string
  readonly secret: string
}

/**
 * Each token takes space in the table of users until it expires. The tokens are known by their logins, since the
 * clients of users are closed while they are idle.
 */
export class IssuedTokens {
  /** Least recently used first. */
  readonly #issued = new Map<string, IssuedToken>()
  readonly #underWay = new Map<string, Promise<string>>()

  /** @param login - The user and its password, which simultaneous calls share with the timeout of the first one. */
  of(login: string, node: Pick<NodeView, 'db' | 'env'>, timeout: number): Promise<string> {
    const known = this.#underWay.get(login)
    if (known !== undefined) return known
    const token = this.#tokenOf(login, node, timeout).finally(() => this.#underWay.delete(login))
    this.#underWay.set(login, token)
    return token
  }

  async #tokenOf(login: string, { db, env }: Pick<NodeView, 'db' | 'env'>, timeout: number): Promise<string> {
    const { auth } = db()
    const last = this.#issued.get(login)
    const valid = last === undefined ? [] : await auth.tokens({ timeout })
    if (valid.some(({ name, remaining }) => name === last?.name && remaining > tokenMs / 2)) {
      this.#remember(login, last!)
      return last!.secret
    }
    const name = `etcd-login-${env.random(2 ** 32)}-${env.random(2 ** 32)}`
    const secret = await auth.createToken(name, { ttl: tokenMs, endsWithPassword: true, timeout })
    this.#remember(login, { name, secret })
    return secret
  }

  #remember(login: string, token: IssuedToken): void {
    this.#issued.delete(login)
    this.#issued.set(login, token)
    if (this.#issued.size > tokensMax) this.#issued.delete(this.#issued.keys().next().value!)
  }
}
