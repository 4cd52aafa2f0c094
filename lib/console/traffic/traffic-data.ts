// Collects the traffic of all nodes, and adds it up.

import { StrettoError } from '../../base/errors/errors.ts'
import { textOfThrown } from '../../base/errors/message-text.ts'
import type { HotKeysReport } from '../../server/clients/hot-keys.ts'
import type { SlowLine } from '../../server/clients/slow-log.ts'
import type { OperationTraffic, TrafficReport, TrafficSample } from '../../server/clients/traffic-history.ts'
import { reloadAfterDenial } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'

const hourMs = 3_600_000

export interface NodeTraffic {
  readonly id: string
  readonly samples: readonly TrafficSample[]
  readonly hot: HotKeysReport
}

interface ClusterTraffic {
  readonly nodes: readonly NodeTraffic[]
  /** A sentence for each member whose traffic the browser could not read. */
  readonly missing: readonly string[]
}

/** Loads only the samples that are new since the last call. */
export class TrafficLoader {
  readonly #session: ConsoleSession
  readonly #samples = new Map<string, readonly TrafficSample[]>()

  constructor(session: ConsoleSession) {
    this.#session = session
  }

  async load(): Promise<ClusterTraffic> {
    const { members } = await this.#session.anyMember.status()
    const all = await Promise.allSettled(
      members.map(async ({ id, address: listed }) => {
        // A proxy may be the only way to the node, but of several members a load balancer could choose any.
        const address = members.length === 1 ? this.#session.anyMember.address : listed
        const known = this.#samples.get(id) ?? []
        const since = known.at(-1)?.at ?? 0
        const [hot, added] = await Promise.all([
          this.#session.fetch<HotKeysReport>('/hot', address),
          this.#session.fetch<TrafficReport>(`/traffic?since=${since}`, address)
        ])
        const samples = [...known, ...added.samples]
        const oldest = (samples.at(-1)?.at ?? 0) - hourMs
        const kept = samples.filter(({ at }) => at > oldest)
        this.#samples.set(id, kept)
        return { id, samples: kept, hot }
      })
    )
    for (const each of all) if (each.status === 'rejected') reloadAfterDenial(each.reason)
    return {
      nodes: all.filter(each => each.status === 'fulfilled').map(({ value }) => value),
      missing: all.flatMap((each, at) => (each.status === 'rejected' ? failureText(members[at]!, each.reason) : []))
    }
  }
}

function failureText({ id, address }: { readonly id: string; readonly address: string }, error: unknown): string {
  const cause = `${id} at ${address} (${textOfThrown(error)}), so its requests are missing here.`
  if (error instanceof StrettoError) return `The browser is refused by ${cause}`
  return `The browser cannot reach ${cause} If it runs, check the route and its --allow-origin ${location.origin}.`
}

export interface SlowRequest extends SlowLine {
  readonly node: string
  /** Milliseconds since 1970. */
  readonly at: number
}

export interface TotalTraffic {
  /** Ascending, in milliseconds since 1970. */
  readonly times: readonly number[]
  /**
   * The samples of each operation, with the most frequent in the last hour first. A sample without requests is null.
   */
  readonly operations: ReadonlyMap<string, readonly (OperationTraffic | null)[]>
  /** The newest first. */
  readonly slow: readonly SlowRequest[]
}

/** Adds the rates of the nodes. A latency is that of the slowest node. */
export function totalOf(nodes: readonly NodeTraffic[]): TotalTraffic {
  const times = [...new Set(nodes.flatMap(({ samples }) => samples.map(({ at }) => at)))].toSorted((a, b) => a - b)
  const position = new Map(times.map((time, index) => [time, index]))
  const operations = new Map<string, (OperationTraffic | null)[]>()
  for (const { at, operations: parts } of nodes.flatMap(({ samples }) => samples)) {
    for (const [name, part] of Object.entries(parts)) {
      const series = operations.get(name) ?? times.map(() => null)
      operations.set(name, series)
      const index = position.get(at)!
      series[index] = series[index] == null ? part : sumOf(series[index], part)
    }
  }
  const frequency = ([, series]: [string, (OperationTraffic | null)[]]): number =>
    series.reduce((sum, each) => sum + (each?.perSecond ?? 0), 0)
  const slow = nodes.flatMap(({ id, samples }) =>
    samples.flatMap(({ at, slow: lines }) => lines.map(line => ({ ...line, node: id, at })))
  )
  return {
    times,
    operations: new Map([...operations].toSorted((a, b) => frequency(b) - frequency(a))),
    slow: slow.toSorted((a, b) => b.at - a.at || b.ms - a.ms)
  }
}

function sumOf(a: OperationTraffic, b: OperationTraffic): OperationTraffic {
  return {
    perSecond: a.perSecond + b.perSecond,
    failedPerSecond: a.failedPerSecond + b.failedPerSecond,
    p50Ms: Math.max(a.p50Ms, b.p50Ms),
    p99Ms: Math.max(a.p99Ms, b.p99Ms)
  }
}
