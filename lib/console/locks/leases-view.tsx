// The leases with their remaining time and their keys.

import { useMemo, useState } from 'preact/hooks'
import { hasCode } from '../../base/errors/errors.ts'
import { formatDuration } from '../../base/text/duration-text.ts'
import type { LeaseInfo } from '../../client/client.ts'
import { useAction } from '../elements/action.ts'
import { Button, Refusal } from '../elements/components.tsx'
import { countText } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { displayKey, keyLabel, type StoredKey, toPath } from '../keys/key-path.ts'
import type { ConsoleSession, ViewProps } from '../session/session.ts'
import { lockOfKey } from './lock-queues.ts'

const leasesMax = 200
/** The keys of a lease with more are loaded when somebody asks for them. */
const keysLoadedMax = 20
const keysShown = 3

interface ShownLease extends LeaseInfo {
  readonly keys: readonly StoredKey[] | null
}

type KnownLeases = Map<string | number, ShownLease>

export function LeasesView({ session }: ViewProps) {
  const known: KnownLeases = useMemo(() => new Map(), [session])
  const { data, error } = usePolling(() => firstLeases(session, known).catch(ignoreDenial), 2_000, [session])
  if (data === undefined) return <Refusal permission="admin" />
  if (data === null) return <p class="quiet">{error ?? 'Loading …'}</p>
  return (
    <section class="card">
      <h2>Leases</h2>
      {error !== null && <p class="warn">{error}</p>}
      {data.length === 0 && <p class="quiet">There are no leases.</p>}
      <ul class="changes">
        {data.map(lease => (
          <Lease key={lease.idText ?? lease.id} session={session} lease={lease} />
        ))}
      </ul>
      {data.length === leasesMax && <p class="quiet">Only the first {leasesMax} are shown.</p>}
    </section>
  )
}

/** An administrator may list a lease whose keys it may not read, and other users may list only some leases. */
function ignoreDenial(error: unknown): undefined {
  if (!hasCode(error, 'PERMISSION_DENIED')) throw error
}

/**
 * Reads the first leases, with their keys if they have few, because the keys show what a lease is for. A lease in
 * `known` with an unchanged key count is not read again, since the requests would count as traffic.
 */
async function firstLeases({ db }: ConsoleSession, known: KnownLeases): Promise<readonly ShownLease[]> {
  const leases: LeaseInfo[] = []
  for await (const lease of db.leases.list()) {
    leases.push(lease)
    if (leases.length === leasesMax) break
  }
  const shown = await Promise.all(
    leases.map(async lease => {
      if (lease.keyCount > keysLoadedMax) return { ...lease, keys: null }
      const ref = lease.idText ?? lease.id
      const before = known.get(ref)
      if (before?.keyCount === lease.keyCount) return { ...lease, keys: before.keys }
      const found = await db.leases.ttl(ref, { keys: true, consistency: 'session' }).catch(ignoreDenial)
      return { ...lease, keys: found?.keys ?? [] }
    })
  )
  known.clear()
  for (const lease of shown) known.set(lease.idText ?? lease.id, lease)
  return shown
}

function Lease({ session, lease }: { readonly session: ConsoleSession; readonly lease: ShownLease }) {
  /** All keys, after somebody has asked for them. */
  const [asked, setAsked] = useState<readonly StoredKey[] | null>(null)
  const { act, fault } = useAction()
  const { id, idText, ttl, remaining, keyCount } = lease
  const ref = idText ?? id
  const keys = asked ?? lease.keys?.slice(0, keysShown) ?? []
  const show = (): void => act(async () => setAsked((await session.db.leases.ttl(ref, { keys: true }))?.keys ?? []))
  const { access } = session
  const named = asked ?? lease.keys
  const isHidden = named?.length === 0 && keyCount > 0
  const mayRevoke = !isHidden && access.mayWriteSome('') && (named ?? []).every(key => access.may('write', { key }))
  const revoke = (): void =>
    act(() => session.db.leases.revoke(ref), `Revoke lease ${ref} and delete ${countText(keyCount, 'key')}?`)
  return (
    <li>
      <div class="names">
        {keys.map(key => (
          <LeasedKey key={toPath(key)} name={key} />
        ))}
        {keyCount === 0 && <span class="quiet">no keys</span>}
        {isHidden && <span class="quiet">{countText(keyCount, 'key')} that you may not read</span>}
        {!isHidden && keyCount > (asked === null ? keys.length : keysShown) && (
          <Button
            text={asked === null ? `All ${countText(keyCount, 'key')}` : 'Fewer'}
            expanded={asked !== null}
            click={asked === null ? show : () => setAsked(null)}
          />
        )}
      </div>
      <span>
        ends in {formatDuration(remaining)} <span class="quiet">of {formatDuration(ttl)}</span>
      </span>
      <span class="quiet">lease {ref}</span>
      {mayRevoke && <Button text="Revoke" click={revoke} />}
      {fault !== null && <span class="bad">{fault}</span>}
    </li>
  )
}

function LeasedKey({ name }: { readonly name: StoredKey }) {
  const lock = lockOfKey(displayKey(name))
  if (lock === null) return <a href={`#/keys/at/${toPath(name)}`}>{keyLabel(name)}</a>
  return (
    <a href={`#/locks/${toPath(lock.namespace)}/`}>
      {lock.kind} {lock.name}
    </a>
  )
}
