// Decides when an instance asks for the backup, and when its owner hands it over. The functions here use no clock.
//
// Instances that cannot reach each other take turns through the bucket. In a deploy, a platform may send the visitors
// to the new instance long before it stops the old one. The backup then has to follow the visitors:
//
// - An instance that waits for the backup asks for it while it has visitors.
// - The owner hands it over when it has had no visitor for 2 seconds. Its background work does not keep it.
// - After three handovers to the same instance, each further one needs four times as long without a visitor. So two
//   instances that both have visitors soon stop taking the backup from each other, while a smoke test before the
//   switch of traffic does not delay that switch.
//
// In an application that serves no HTTP, every call counts as a visit. Such an instance does not get the backup from
// one that has had real visitors, because the calls of its start would take it away too early.
import type { HandoverRequest } from '../../backup/lease/handover-request.ts'

/** When the application last made a call; null if it has made none. */
export interface Usage {
  /** Only the calls that it made while it was answering a visitor. */
  readonly visitedAt: number | null
  readonly calledAt: number | null
}

/** A call waits for this long in the recipe of the manual. */
const demandMs = 30_000
const quietMsMin = 2_000
const quietGrowth = 4
const promptHandovers = 3

/** Why an instance that has been waiting `since` then asks for the backup; null if it does not ask. */
export function demandOf({ visitedAt, calledAt }: Usage, since: number, now: number): 'visitors' | 'calls' | null {
  const usedAt = visitedAt ?? calledAt
  if (usedAt === null || usedAt < since || now - usedAt > demandMs) return null
  return visitedAt === null ? 'calls' : 'visitors'
}

/**
 * Whether an owner that has served `since` then hands the backup over now.
 * @param handovers - How often it has done so for the same instance and the same kind of demand.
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
