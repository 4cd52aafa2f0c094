// Decides when an instance asks for the backup, and when its owner hands it over. The functions here use no clock.
//
// Of several instances that share a bucket but cannot reach each other, only the owner of the backup can serve. In a
// deploy, a platform may send the traffic to the new instance long before it stops the old one. The backup then has to
// follow the visitors, which are the HTTP requests for which the application calls the store:
//
// - An instance that waits for the backup asks for it while it has visitors.
// - The owner hands it over when it has had no visitor for 2 seconds, even if it still does background work.
// - After three handovers to the same instance, each further one needs four times as long without a visitor. So two
//   instances that both have visitors soon stop taking the backup from each other. The first three are quick, so that a
//   smoke test of the new instance does not delay the real switch of traffic.
//
// An instance that has never had a visitor, such as a worker without HTTP, asks whenever it makes calls. An owner that
// has had visitors ignores such a request. Otherwise a new web server would get the backup for the calls that it makes
// while it starts, before it gets any traffic.
import type { HandoverRequest } from '../../backup/lease/handover-request.ts'

/** When the application last made a call; null if it has made none. */
export interface Usage {
  /** The time of the last call that the application made while it was answering an HTTP request. */
  readonly visitedAt: number | null
  readonly calledAt: number | null
}

/** How long an instance keeps asking after its last call. This is the timeout of calls that the manual recommends. */
const demandMs = 30_000
const quietMsMin = 2_000
const quietGrowth = 4
const promptHandovers = 3

/**
 * Returns why a waiting instance asks for the backup now; null if it does not ask.
 * @param since - When the instance began to wait. Earlier calls do not count.
 */
export function demandOf({ visitedAt, calledAt }: Usage, since: number, now: number): 'visitors' | 'calls' | null {
  const usedAt = visitedAt ?? calledAt
  if (usedAt === null || usedAt < since || now - usedAt > demandMs) return null
  return visitedAt === null ? 'calls' : 'visitors'
}

/**
 * Whether the owner grants a request for the backup now.
 * @param handovers - How often it has done so for the same instance and the same kind of demand.
 * @param since - When the owner began to serve. Its time without visitors is counted from then at the earliest.
 */
export function handsOver(
  { visitedAt, calledAt }: Usage,
  { hasVisitors }: Pick<HandoverRequest, 'hasVisitors'>,
  handovers: number,
  since: number,
  now: number
): boolean {
  if (!hasVisitors && visitedAt !== null) return false
  const usedAt = (hasVisitors ? visitedAt : calledAt) ?? since
  return now - Math.max(usedAt, since) >= quietMsMin * quietGrowth ** Math.max(0, handovers + 1 - promptHandovers)
}
