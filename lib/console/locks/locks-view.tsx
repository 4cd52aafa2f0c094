// Locks, semaphores and elections, with who holds them and who waits.
import { formatDuration } from '../../base/text/duration-text.ts'
import { formatHolder } from '../../client/lock/holder.ts'
import { Fault, LoadNotice, NamespaceInput, Refusal } from '../elements/components.tsx'
import { formatNumber, previewOf } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { namespaceOf, useNamespace } from '../keys/namespace.ts'
import type { ConsoleSession, ViewProps } from '../session/session.ts'
import { loadQueues, queuesMax } from './lock-queues.ts'

const namespacesMax = 100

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

/** Without a namespace, it shows all that a node names. That list needs the permission `admin`. */
function Queues({ session, namespace }: { readonly session: ConsoleSession; readonly namespace: string }) {
  const load = async () => {
    const isAll = namespace === '' && session.access.may('read', { prefix: '' })
    const census = isAll && session.access.isAdmin ? await session.census().catch(() => null) : null
    const found = census?.lockNamespaces!.map(namespaceOf)
    const queues = await loadQueues(session.db, found?.slice(0, namespacesMax) ?? [namespace])
    return { queues, isCut: isAll && (found === undefined || found.length > namespacesMax) }
  }
  const { data, error } = usePolling(load, 2_000, [session])
  if (data === null) return <LoadNotice data={data} error={error} />
  const { queues, isCut } = data
  return (
    <>
      <Fault text={error} />
      {isCut && <p class="warn">Some namespaces may be missing. Type one to see its locks.</p>}
      {!isCut && queues.length === 0 && <p class="quiet">No client holds a lock or leads an election here.</p>}
      {queues.length >= queuesMax && <p class="warn">At most {formatNumber(queuesMax)} of each kind are shown.</p>}
      <ul class="changes">
        {queues.map(({ namespace: place, kind, name, holders, waiting }) => (
          <li key={`${place}\0${kind}\0${name}`}>
            <strong>{name}</strong>
            <span class="quiet">{place === '' ? kind : `${kind} in ${place}`}</span>
            {holders.map(holder => (
              <span class="line" key={holder.fencingToken}>
                {kind === 'election' ? 'led by ' : 'held by '}
                {holder.value.length > 0 && `${previewOf(holder.value)}, `}
                {formatHolder(holder)}, token {holder.fencingToken},{' '}
                <a href={`#/leases/${holder.lease}`}>lease {holder.lease}</a>
                {holder.remaining !== undefined && `, ends in ${formatDuration(holder.remaining)} unless renewed`}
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
