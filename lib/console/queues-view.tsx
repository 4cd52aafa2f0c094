// Job queues with their counts and dead jobs.
import { useState } from 'preact/hooks'
import { errorText } from '../base/usage-error.ts'
import type { Store } from '../client/client.ts'
import { listQueues } from '../client/queue/queue-names.ts'
import { createQueue, type JobQueue } from '../client/queue.ts'
import { Fault } from './elements/fault.tsx'
import { countText, formatNumber, previewOf } from './elements/format.ts'
import { usePolling } from './elements/polling.ts'
import type { ConsoleSession, ViewProps } from './session/session.ts'

const states = ['waiting', 'delayed', 'active', 'dead'] as const
const deadShownMax = 20
/** Counting takes time for each job, so this view refreshes less often than others. */
const refreshMs = 3_000

export function QueuesView({ session }: ViewProps) {
  const [namespace, setNamespace] = useState('')
  return (
    <section class="card">
      <h2>Job queues</h2>
      <div class="tools">
        <input
          type="search"
          placeholder="namespace, such as team-a/"
          aria-label="Namespace"
          onInput={event => setNamespace(event.currentTarget.value)}
        />
      </div>
      <QueueList key={namespace} session={session} namespace={namespace} />
    </section>
  )
}

async function loadJobQueues(db: Store<Uint8Array>) {
  const loading = (await listQueues(db)).map(async name => {
    const queue = createQueue(db, name, 'bytes')
    const [counts, { jobs }] = await Promise.all([queue.counts(), queue.dead({ limit: deadShownMax })])
    return { queue, counts, dead: jobs }
  })
  return await Promise.all(loading)
}

function QueueList({ session, namespace }: { readonly session: ConsoleSession; readonly namespace: string }) {
  const [changes, setChanges] = useState(0)
  const [fault, setFault] = useState<string | null>(null)
  const { data, error } = usePolling(() => loadJobQueues(session.db.namespace(namespace)), refreshMs, [
    session,
    changes
  ])
  const change = (queue: JobQueue<Uint8Array>, method: 'retry' | 'remove', id: string): void => {
    if (method === 'remove' && !confirm(`Delete the job ${id}?`)) return
    queue[method](id).then(
      isChanged => {
        setFault(isChanged ? null : `The job ${id} is no longer dead.`)
        setChanges(count => count + 1)
      },
      (reason: unknown) => setFault(errorText(reason))
    )
  }
  if (data === null) return <p class="quiet">{error ?? 'Loading …'}</p>
  return (
    <>
      <Fault text={fault ?? error} place="card" />
      {data.length === 0 && (
        <p class="quiet">
          No queue has jobs or workers {namespace === '' ? 'outside of namespaces' : `in ${namespace}`}.
        </p>
      )}
      {data.map(({ queue, counts, dead }) => (
        <div key={queue.name}>
          <h3>{queue.name}</h3>
          <p>{states.map(state => `${formatNumber(counts[state])} ${state}`).join(' · ')}</p>
          <ul class="changes">
            {dead.map(({ id, data: bytes, failures, error: reason, time }) => (
              <li key={id}>
                <strong>{id}</strong>
                <span class="quiet">
                  dead since {new Date(time).toLocaleString()}, after {countText(failures, 'attempt')}
                </span>
                <button type="button" class="plain" onClick={() => change(queue, 'retry', id)}>
                  Retry
                </button>
                <button type="button" class="plain" onClick={() => change(queue, 'remove', id)}>
                  Delete
                </button>
                <span class="line bad">{reason}</span>
                <span class="line">{previewOf(bytes!)}</span>
              </li>
            ))}
          </ul>
          {counts.dead > deadShownMax && <p class="quiet">Only the first {deadShownMax} dead jobs are shown.</p>}
        </div>
      ))}
    </>
  )
}
