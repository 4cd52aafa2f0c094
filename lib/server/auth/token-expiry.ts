// Watches the tokens with which clients log in at this node, and warns before one of them expires.
import type { Env } from '../../base/env.ts'
import type { Token } from '../../state/kv/auth/auth-table.ts'

const dayMs = 86_400_000
/** A token lasts 30 days by default. A week leaves time for a deploy. */
const noticeMs = 7 * dayMs
/** Open connections report their token every minute. One that was replaced no longer counts after this time. */
const unusedMs = 600_000

interface TokenExpiryParts {
  readonly env: Pick<Env, 'now'>
  readonly clusterTime: () => number
  /** False for a token that has been revoked. */
  readonly exists: (token: Token) => boolean
  readonly warn: (line: string) => void
}

interface UsedToken {
  readonly token: Token
  usedAt: number
  warnedAt: number
}

/** The tokens in use at one node. */
export class TokenExpiry {
  readonly #parts: TokenExpiryParts
  readonly #used = new Map<number, UsedToken>()
  #prunedAt = 0

  constructor(parts: TokenExpiryParts) {
    this.#parts = parts
  }

  /** Warns once a day, from a week before the token ends. */
  used(token: Token): void {
    // A client that knows the password gets the next token itself.
    if (token.endsWithPassword || token.expiresAt === Number.POSITIVE_INFINITY) return
    const { env, clusterTime, warn } = this.#parts
    const now = env.now()
    if (now - this.#prunedAt > unusedMs) this.#prune(now)
    const known = this.#used.get(token.id) ?? { token, usedAt: now, warnedAt: Number.NEGATIVE_INFINITY }
    this.#used.set(token.id, known)
    known.usedAt = now
    const remainingMs = token.expiresAt - clusterTime()
    if (remainingMs > noticeMs || now - known.warnedAt < dayMs) return
    known.warnedAt = now
    const when = remainingMs > dayMs ? `${Math.ceil(remainingMs / dayMs)} days` : 'a day'
    warn(`the token '${token.name}' of user '${token.user}' expires in ${when} or less: give its clients a new one`)
  }

  /** Milliseconds until the first token in use ends, which are negative after that; null if none is in use. */
  get remainingMs(): number | null {
    this.#prune(this.#parts.env.now())
    let first = Number.POSITIVE_INFINITY
    for (const { token } of this.#used.values()) first = Math.min(first, token.expiresAt)
    return this.#used.size === 0 ? null : first - this.#parts.clusterTime()
  }

  #prune(now: number): void {
    this.#prunedAt = now
    for (const [id, { token, usedAt }] of this.#used) {
      if (now - usedAt > unusedMs || !this.#parts.exists(token)) this.#used.delete(id)
    }
  }
}
