// The metrics of a node with as many and as awkward label values as its members and clients can cause.

import { errorCodes } from '../../../lib/base/errors/errors.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import type { PeerState } from '../../../lib/cluster/build-status.ts'
import { FunctionMonitor } from '../../../lib/machine/run/function-monitor.ts'
import { Counters } from '../../../lib/node/counters.ts'
import type { NodeStatus } from '../../../lib/node/status.ts'
import { keyText } from '../../../lib/protocol/kv/key-text.ts'
import { operationNames } from '../../../lib/server/clients/client-request.ts'
import { RequestTimes } from '../../../lib/server/clients/request-observers.ts'
import { SlowLog } from '../../../lib/server/clients/slow-log.ts'
import { labelValueOf } from '../../../lib/server/http/metric-labels.ts'
import { createMetrics } from '../../../lib/server/http/metrics.ts'
import { DeclaredIndex } from '../../../lib/state/kv/indexes/declared-index.ts'
import { IndexRule } from '../../../lib/state/kv/indexes/index-rule.ts'
import { definitionOf } from '../machine/index-requests.ts'

const long = 'x'.repeat(4_000)
const awkwardNames = [
  ...['a"b\\c\nd\re\0f', `${long}1`, `${long}2`, 'é'.repeat(128), 'é'.repeat(129), '😀'.repeat(99), '\uFFFD'].map(
    name => Buffer.from(name)
  ),
  Buffer.from(labelValueOf(Buffer.from(`${long}1`))),
  Buffer.of(0xfe),
  Buffer.of(0xff),
  Buffer.alloc(200, 0xff)
]

const nameOf = (at: number): Buffer => awkwardNames[at] ?? Buffer.from(`tenant-${at}/`)

/** Each of the 3,000 queues has one waiting job. The last queue has the oldest one, and the only dead one. */
const queues = Array.from({ length: 3_000 }, (_, at) => ({
  prefix: `${keyText(nameOf(at))}\0jobqueue\0${at === 20 ? long : `q${at < awkwardNames.length ? '' : at}`}\0`,
  waiting: 1,
  delayed: 0,
  active: 0,
  dead: at === 2_999 ? 1 : 0,
  oldestWaitingMs: at,
  paused: false
}))

const indexes = Array.from({ length: 256 }, (_, at) => {
  const definition = definitionOf(keyText(nameOf(at)).slice(-1_000), ['status'])
  return new DeclaredIndex(at + 1, new IndexRule(definition))
})

const functions = (['command', 'query', 'timer', 'effect'] as const).flatMap(kind => {
  const parts = { env: realEnv(), warn: () => {} }
  return Array.from({ length: 25 }, (_, at) => new FunctionMonitor(kind, `${kind}${at}`.padEnd(64, 'x'), parts))
})

/** Returns the text of a scrape that follows a deploy, which has replaced the id of the node and all other members. */
export async function crowdedMetrics(status: NodeStatus): Promise<string> {
  const requests = new RequestTimes()
  for (const operation of operationNames.keys()) {
    for (let code = 0; code <= errorCodes.length; code++) requests.record(operation, 1, code, 1)
  }
  let deploys = 0
  const idOf = (at: number): string => `${deploys}-${at}-`.padEnd(63, 'n')
  const peerOf = (at: number) => ({ id: idOf(at), isUp: true, lag: 0, roundTripMs: 1 }) as PeerState
  const usage = { bytes: 1, keys: 1, bytesMax: 2, keysMax: 2, isCounting: false }
  const heap = { liveBytes: 1, limitBytes: 2 }
  const render = createMetrics({
    status: () => ({ ...status, id: idOf(63), clusterId: 'c'.repeat(32) }),
    counters: () => [new Counters(), new SlowLog(() => {}).counters],
    requests: () => requests.series(),
    peers: () => Array.from({ length: 63 }, (_, at) => peerOf(at)),
    contendedKeys: () => Array.from({ length: 10 }, (_, at) => [String(at).padEnd(128, '\xff'), 1] as const),
    quotas: () => Array.from({ length: 1_000 }, (_, at) => ({ ...usage, prefix: nameOf(at) })),
    indexes: () => indexes,
    memoryIndexes: () => functions.map(({ name }) => ({ name, state: 'ready', entries: 1, failedRow: null })),
    functions: () => functions,
    historyBytes: () => 1,
    overdueTasks: async () =>
      functions.map(({ name }) => ({ kind: 'effect', name, overdueMs: 1, blockedMs: 1, waiting: 1, failing: 1 })),
    queues: async () => queues,
    usage: () => ({ clients: 0, sessions: 0, leases: 0, watches: 0, lastBackupAt: 0, backupLagMs: 0, heap })
  })
  await render()
  deploys++
  return await render()
}

interface Sample {
  readonly name: string
  readonly labels: Readonly<Record<string, string>>
  readonly value: number
}

/** Parses the text format of Prometheus. */
export function samplesOf(text: string): Sample[] {
  const lines = text.split('\n').filter(line => line !== '' && !line.startsWith('#'))
  return lines.map(line => {
    const [, name, pairs = '', value] = /^(\w+)(?:\{(.*)\})? (\S+)$/s.exec(line)!
    const labels = [...pairs.matchAll(/(\w+)="((?:[^"\\]|\\.)*)"/g)].map(([, label, escaped]) => {
      return [label!, escaped!.replaceAll(/\\(.)/g, (_, next: string) => (next === 'n' ? '\n' : next))] as const
    })
    return { name: name!, labels: Object.fromEntries(labels), value: Number(value) }
  })
}
