// Operations and their latency in the last hour, slow requests, and the most active clients and keys.
import { useMemo, useState } from 'preact/hooks'
import { formatDuration } from '../../base/text/duration-text.ts'
import { formatSize } from '../../base/text/size-text.ts'
import { Button, Fault, LoadNotice, Table, Warnings } from '../elements/components.tsx'
import { formatNumber } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { toPath } from '../keys/key-path.ts'
import type { ViewProps } from '../session/session.ts'
import { TimeChart } from './time-chart.tsx'
import { type NodeTraffic, type SlowRequest, type TotalTraffic, TrafficLoader, totalOf } from './traffic-data.ts'

const slowShown = 20
const hotShown = 10

export function TrafficView({ session, machineKind }: ViewProps) {
  const loader = useMemo(() => new TrafficLoader(session), [session])
  const { data, error } = usePolling(() => loader.load(), 2_000, [loader])
  const [chosen, setChosen] = useState<string | null>(null)
  if (data === null) return <LoadNotice data={data} error={error} />
  const nodes = data.nodes.filter(({ id }) => chosen === null || id === chosen)
  return (
    <>
      <Fault text={error} />
      <Warnings texts={data.missing} />
      <div class="tools" role="group" aria-label="Nodes">
        {[null, ...data.nodes.map(({ id }) => id)].map(id => (
          <Button key={id} text={id ?? 'All nodes'} pressed={id === chosen} click={() => setChosen(id)} />
        ))}
      </div>
      {nodes.length > 0 && <Figures key={chosen ?? ''} nodes={nodes} machineKind={machineKind} />}
    </>
  )
}

function Figures({ nodes, machineKind }: Pick<ViewProps, 'machineKind'> & { readonly nodes: readonly NodeTraffic[] }) {
  const total = totalOf(nodes)
  return (
    <>
      {total.operations.size > 0 ? (
        <Operations total={total} />
      ) : (
        <p class="card quiet">
          {nodes.map(({ id }) => id).join(', ')} had no requests in the last hour. The first figures appear after five
          seconds.
        </p>
      )}
      <section class="card">
        <h2>Slow requests{total.slow.length > slowShown && `, the last ${slowShown}`}</h2>
        <SlowRequests requests={total.slow.slice(0, slowShown)} />
      </section>
      <section class="card tables">
        <HotClients nodes={nodes} />
        {machineKind === 'key-value' && <HotKeys nodes={nodes} />}
      </section>
      <ContendedKeys nodes={nodes} />
    </>
  )
}

function Operations({ total: { times, operations } }: { readonly total: TotalTraffic }) {
  const seconds = times.map(time => time / 1_000)
  const all = [...operations]
  const rates = new Map(all.map(([name, series]) => [name, series.map(each => each?.perSecond ?? 0)]))
  const latencies = new Map(all.map(([name, series]) => [name, series.map(each => each?.p99Ms ?? null)]))
  return (
    <section class="card">
      <h2>Operations</h2>
      <Table columns={['Now', 'Rate', 'p50', 'p99', 'Failed']}>
        {all.map(([name, series]) => {
          const { perSecond, failedPerSecond, p50Ms, p99Ms } = series.at(-1) ?? idle
          return (
            <tr key={name} class={perSecond === 0 ? 'quiet' : undefined}>
              <td>{name}</td>
              <td>{formatRate(perSecond)}</td>
              <td>{perSecond === 0 ? '–' : formatDuration(p50Ms)}</td>
              <td>{perSecond === 0 ? '–' : formatDuration(p99Ms)}</td>
              <td class={failedPerSecond > 0 ? 'bad' : undefined}>{formatRate(failedPerSecond)}</td>
            </tr>
          )
        })}
      </Table>
      <div class="tables">
        <TimeChart title="Operations per second" times={seconds} series={rates} format={formatCount} />
        <TimeChart title="Latency, p99" times={seconds} series={latencies} format={formatDuration} />
      </div>
    </section>
  )
}

const idle = { perSecond: 0, failedPerSecond: 0, p50Ms: 0, p99Ms: 0 }

function SlowRequests({ requests }: { readonly requests: readonly SlowRequest[] }) {
  if (requests.length === 0) return <p class="quiet">None in the last hour took longer than --slow (default 500ms).</p>
  return (
    <Table columns={['Request', 'Took', 'Slowest stage', 'Client', 'Until']}>
      {requests.map(({ node, at, ms, operation, call, prefix, client, address, stage, stages, refused }, row) => (
        <tr key={`${node} ${at} ${row}`}>
          <td>
            {operation} {call} {prefix !== '' && <code>{prefix}</code>}{' '}
            {refused !== null && <span class="bad">{refused}</span>}
          </td>
          <td>{formatDuration(ms)}</td>
          <td>{stage === null ? '–' : `${stage}, ${formatDuration(stages[stage] ?? 0)}`}</td>
          <td>
            {client ?? address} at {node}
          </td>
          <td>{new Date(at).toLocaleTimeString()}</td>
        </tr>
      ))}
    </Table>
  )
}

function HotClients({ nodes }: { readonly nodes: readonly NodeTraffic[] }) {
  const clients = nodes.flatMap(({ id, hot }) => hot.clients.map(each => ({ ...each, node: id })))
  clients.sort((a, b) => b.operationsPerSecond - a.operationsPerSecond)
  return (
    <div>
      <h2>Most active clients</h2>
      <Table columns={['Client', 'Operations', 'Traffic']}>
        {clients.slice(0, hotShown).map(({ node, client, address, operationsPerSecond, bytesPerSecond }) => (
          <tr key={`${node} ${client} ${address}`}>
            <td>
              {client || address} at {node}
            </td>
            <td>{formatRate(operationsPerSecond)}</td>
            <td>{formatSize(bytesPerSecond)}/s</td>
          </tr>
        ))}
      </Table>
    </div>
  )
}

function HotKeys({ nodes }: { readonly nodes: readonly NodeTraffic[] }) {
  const keys = new Map<string, { readonly key: string | null; reads: number; writes: number; watches: number }>()
  for (const { key, keyBase64, readsPerSecond, writesPerSecond, watchers } of nodes.flatMap(({ hot }) => hot.keys)) {
    const name = key ?? keyBase64!
    const sum = keys.get(name) ?? { key: key ?? null, reads: 0, writes: 0, watches: 0 }
    sum.reads += readsPerSecond
    sum.writes += writesPerSecond
    sum.watches += watchers
    keys.set(name, sum)
  }
  const hottest = [...keys].toSorted(([, a], [, b]) => b.reads + b.writes - a.reads - a.writes).slice(0, hotShown)
  return (
    <div>
      <h2>Hot keys</h2>
      <Table columns={['Key', 'Reads', 'Writes', 'Watches']}>
        {hottest.map(([name, { key, reads, writes, watches }]) => (
          <tr key={name}>
            <td>{key === null ? name : <a href={`#/keys/at/${toPath(key)}`}>{key}</a>}</td>
            <td>{formatRate(reads)}</td>
            <td>{formatRate(writes)}</td>
            <td>{watches}</td>
          </tr>
        ))}
      </Table>
    </div>
  )
}

/** The card appears only while transactions conflict. */
function ContendedKeys({ nodes }: { readonly nodes: readonly NodeTraffic[] }) {
  const keys = nodes.flatMap(({ id, hot }) => (hot.contended ?? []).map(each => ({ ...each, node: id })))
  if (keys.length === 0) return null
  keys.sort((a, b) => b.conflictsPerSecond - a.conflictsPerSecond)
  return (
    <section class="card">
      <h2>Contended keys</h2>
      <Table columns={['Key', 'Leader', 'Repeated runs of transactions']}>
        {keys.slice(0, hotShown).map(({ key, keyBase64, node, conflictsPerSecond }) => (
          <tr key={`${node} ${key ?? keyBase64}`}>
            <td>{key === undefined ? keyBase64 : <a href={`#/keys/at/${toPath(key)}`}>{key}</a>}</td>
            <td>{node}</td>
            <td>{formatRate(conflictsPerSecond)}</td>
          </tr>
        ))}
      </Table>
    </section>
  )
}

function formatRate(perSecond: number): string {
  return `${formatCount(perSecond)}/s`
}

function formatCount(value: number): string {
  return formatNumber(value < 10 ? Math.round(value * 10) / 10 : Math.round(value))
}
