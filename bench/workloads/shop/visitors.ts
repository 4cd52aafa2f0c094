// The visitors of the shop: each has a session, asks the instances in turn, and checks the count of its visits.
import { once } from 'node:events'
import { Agent, get, type IncomingMessage } from 'node:http'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { Random } from '../../../lib/base/random.ts'
import type { Figures } from '../../runner/workload.ts'

export interface VisitPlan {
  /** `change` counts the visit in the session, and `read` only reads the session. */
  readonly page: 'change' | 'read'
  readonly ports: readonly number[]
  readonly visitors: number
  /** The mean pause of a visitor between two pages. */
  readonly pauseMs: number
  readonly durationMs: number
}

export interface Visits {
  /** Of all requests, in ascending order. */
  readonly tookMs: readonly number[]
  /** Requests that failed, or that showed a wrong count. */
  readonly failed: number
}

/** With this pause, 20 visitors ask for about 130 pages a second. */
export const usualPauseMs = 150

export async function visit({ page, ports, visitors, pauseMs, durationMs }: VisitPlan): Promise<Visits> {
  const agent = new Agent({ keepAlive: true })
  const random = new Random(1, 'visitors')
  const tookMs: number[] = []
  let failed = 0
  const end = performance.now() + durationMs
  const browse = async (first: number): Promise<void> => {
    let cookie = ''
    let visits = 0
    for (let turn = first; ; turn++) {
      if (pauseMs > 0) await sleep(pauseMs / 2 + random.below(pauseMs))
      const begun = performance.now()
      if (begun >= end) return
      // The first page creates the session.
      const changes = page === 'change' || cookie === ''
      const answer = await request(agent, ports[turn % ports.length]!, changes ? '/change' : '/read', cookie)
      tookMs.push(performance.now() - begun)
      if (answer?.visits !== (changes ? visits + 1 : visits)) failed++
      visits = answer?.visits ?? visits
      cookie = answer?.cookie ?? cookie
    }
  }
  await Promise.all(Array.from({ length: visitors }, (_, number) => browse(number)))
  agent.destroy()
  return { tookMs: tookMs.toSorted((a, b) => a - b), failed }
}

/** The time that this share of the requests has not exceeded; 0 without requests. */
export function percentileOf({ tookMs }: Visits, share: number): number {
  return tookMs[Math.floor(share * (tookMs.length - 1))] ?? 0
}

/** The rate and the latencies of the visits, by the names that they have in all workloads. */
export function figuresOfVisits(visits: Visits, { durationMs }: VisitPlan): Figures {
  const [p50Ms, p99Ms, p999Ms, maxMs] = [
    percentileOf(visits, 0.5),
    percentileOf(visits, 0.99),
    percentileOf(visits, 0.999),
    percentileOf(visits, 1)
  ]
  return { opsPerSecond: (1_000 * visits.tookMs.length) / durationMs, p50Ms, p99Ms, p999Ms, maxMs }
}

/** Null if it fails. */
async function request(
  agent: Agent,
  port: number,
  path: string,
  cookie: string
): Promise<{ readonly visits: number; readonly cookie: string | undefined } | null> {
  try {
    const sent = get({ agent, host: '127.0.0.1', port, path, headers: { cookie } })
    const [response] = (await once(sent, 'response')) as [IncomingMessage]
    const body = await text(response)
    if (response.statusCode !== 200) return null
    return { visits: Number(body), cookie: response.headers['set-cookie']?.[0]?.split(';')[0] }
  } catch {
    return null
  }
}
