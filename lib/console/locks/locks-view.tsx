// Locks, semaphores and elections, with who holds them and who waits.
import { formatDuration } from '../../base/text/duration-text.ts'
import { formatHolder } from '../../client/lock/holder.ts'
import { Fault, LoadNotice, NamespaceInput, Refusal } from '../elements/components.tsx'
import { formatNumber, previewOf } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { placeText, useNamespace } from '../keys/namespace.ts'
import type { ConsoleSession, ViewProps } from '../session/session.ts'
import { loadQueues, queuesMax } from './lock-queues.ts'

export function LocksView({ session, path }: ViewProps) {
  const { access } = session
  const [namespace, setNamespace] = useNamespace(path, access.namespaces)
  return (
    <section class="card">
      <h2>Locks, semaphores and elections</h2>
      <NamespaceInput value={namespace} offered={access.namespaces} changed={setNamespace} />
      {access.may('read', { prefix: `${namespace}\0` }) ? (
        <Queues key={namespace} session={session} namespace={namespace} />
      ) : (
        <Refusal permission="read" keys={namespace || 'a namespace'} />
      )}
    </section>
  )
}

function Queues({ session, namespace }: { readonly session: ConsoleSession; readonly namespace: string }) {
  const { data, error } = usePolling(() => loadQueues(session.db, namespace), 1_000, [session])
  if (data === null) return <LoadNotice data={data} error={error} />
  return (
    <>
      <Fault text={error} />
      {data.length === 0 && <p class="quiet">No client holds a lock or leads an election {placeText(namespace)}.</p>}
      {data.length >= queuesMax && <p class="warn">Only the first {formatNumber(queuesMax)} of each kind are shown.</p>}
      <ul class="changes">
        {data.map(({ kind, name, holders, waiting }) => (
          <li key={`${kind} ${name}`}>
            <strong>{name}</strong>
            <span class="quiet">{kind}</span>
            {holders.map(holder => (
              <span class="line" key={holder.fencingToken}>
                {kind === 'election' ? 'led by ' : 'held by '}
                {holder.value.length > 0 && `${previewOf(holder.value)}, `}
                {formatHolder(holder)}, token {holder.fencingToken}
                {holder.remaining !== null && `, ends in ${formatDuration(holder.remaining)} unless renewed`}
              </span>
            ))}
            {waiting.length > 0 && (
              <span class="line quiet">
                {waiting.length} waiting:{' '}
                {waiting
                  .slice(0, 5)
                  .map(waiter => (waiter.value.length > 0 ? previewOf(waiter.value, 20) : formatHolder(waiter)))
                  .join(', ')}
                {waiting.length > 5 && ' …'}
              </span>
            )}
          </li>
        ))}
      </ul>
    </>
  )
}
