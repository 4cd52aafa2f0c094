// Warns once for each cause. Programs create a collection for each request, so the client remembers the causes.
import { warn } from '../base/process/warn.ts'
import type { SessionClient } from '../client/session-client.ts'

/** A program that has a prefix for each customer, but no pattern, would otherwise get a warning for each of them. */
const causesMax = 256
const causesByClient = new WeakMap<SessionClient, Set<string>>()

export function warnOnce(session: SessionClient, cause: string, text: string): void {
  const causes = causesByClient.get(session) ?? new Set()
  if (causes.has(cause) || causes.size === causesMax) return
  causesByClient.set(session, causes.add(cause))
  warn(text)
}
