// The leases of applications, with their remaining time and their keys.

import { useMemo, useState } from 'preact/hooks'
import { hasCode } from '../../base/errors/errors.ts'
import { formatDuration } from '../../base/text/duration-text.ts'
import type { LeaseInfo } from '../../client/client.ts'
import { useAction } from '../elements/action.tsx'
import { Button, Fault, LoadNotice, Refusal } from '../elements/components.tsx'
import { countText } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import { displayKey, keyLabel, type StoredKey, toPath } from '../keys/key-path.ts'
import type { ConsoleSession, ViewProps } from '../session/session.ts'
import { isInternalKey, lockOfKey } from './lock-queues.ts'

const leasesMax = 200
/** Only its keys show whose lease it is, and they cost a request. */
const visitedMax = 10_000
/** The keys of a lease with more are loaded when somebody asks for them. */
const keysLoadedMax = 20
const keysShown = 3

interface ShownLease extends LeaseInfo {
  readonly keys: readonly StoredKey[] | null
}

type KnownLeases = Map<string | number, ShownLease>

export function LeasesView({ session }: ViewProps) {
  // Other permissions show other keys.
  const known: KnownLeases = useMemo(() => new Map(), [JSON.stringify(session.access.readable)])
  const load = async () => (await firstLeases(session, known).catch(ignoreDenial)) ?? ('denied' as const)
  const { data, error } = usePolling(load, 2_000, [known])
  if (data === 'denied') return <Refusal permission="admin" />
  if (data === null) return <LoadNotice data={data} error={error} />
  const { leases, isCut } = data
  return (
    <section class="card">
      <h2>Leases</h2>
      <Fault text={error} />
      {isCut && <p class="warn">The list is cut after {countText(leases.length, 'lease')}, and there may be more.</p>}
      {!isCut && leases.length === 0 && <p class="quiet">No application has a lease.</p>}
      <ul class="changes">
        {leases.map(lease => (
          <Lease key={lease.idText ?? lease.id} session={session} lease={lease} />
        ))}
      </ul>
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
async function firstLeases({ db }: ConsoleSession, known: KnownLeases) {
  const listed: LeaseInfo[] = []
  for await (const lease of db.leases.list()) if (listed.push(lease) > visitedMax) break
  const withKeys = async (lease: LeaseInfo): Promise<ShownLease> => {
    if (lease.keyCount > keysLoadedMax) return { ...lease, keys: null }
    const ref = lease.idText ?? lease.id
    const before = known.get(ref)
    if (before?.keyCount === lease.keyCount) return { ...lease, keys: before.keys }
    const found = await db.leases.ttl(ref, { keys: true, consistency: 'session' }).catch(ignoreDenial)
    return { ...lease, keys: found?.keys ?? [] }
  }
  const visited: ShownLease[] = []
  const shown: ShownLease[] = []
  for (let at = 0; at < visitedMax && shown.length <= leasesMax; at += leasesMax) {
    const batch = await Promise.all(listed.slice(at, at + leasesMax).map(withKeys))
    visited.push(...batch)
    shown.push(...batch.filter(({ keys }) => !keys?.length || !keys.map(displayKey).every(isInternalKey)))
  }
  known.clear()
  for (const lease of visited) known.set(lease.idText ?? lease.id, lease)
  return { leases: shown.slice(0, leasesMax), isCut: shown.length > leasesMax || listed.length > visitedMax }
}

function Lease({ session, lease }: { readonly session: ConsoleSession; readonly lease: ShownLease }) {
  /** All keys, after somebody has asked for them. */
  const [asked, setAsked] = useState<readonly StoredKey[] | null>(null)
  const { act } = useAction()
  const { id, idText, ttl, remaining, keyCount } = lease
  const ref = idText ?? id
  const keys = asked ?? lease.keys?.slice(0, keysShown) ?? []
  const show = (): void =>
    act(`Read the keys of lease ${ref}`, async () =>
      setAsked((await session.db.leases.ttl(ref, { keys: true }))?.keys ?? [])
    )
  const { access } = session
  const named = asked ?? lease.keys
  const isHidden = named?.length === 0 && keyCount > 0
  const mayRevoke = !isHidden && access.mayWriteSome('') && (named ?? []).every(key => access.may('write', { key }))
  const revoke = (): void =>
    act(
      `Revoke lease ${ref}`,
      () => session.db.leases.revoke(ref),
      `Revoke lease ${ref} and delete ${countText(keyCount, 'key')}?`
    )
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
