// The leases of applications, with their remaining time and their keys.

import { useMemo, useState } from 'preact/hooks'
import { formatDuration } from '../../base/text/duration-text.ts'
import type { LeaseInfo } from '../../client/client.ts'
import { formatHolder } from '../../client/lock/holder.ts'
import { encodeBound } from '../../client/values/encoding.ts'
import { askAboutCurrent, useAction } from '../elements/action.tsx'
import { Button, Fault, LoadNotice, Refusal } from '../elements/components.tsx'
import { countText } from '../elements/format.ts'
import { usePolling, useRowPolling } from '../elements/polling.ts'
import { displayKey, keyLabel, type StoredKey, toPath } from '../keys/key-path.ts'
import { ignoreDenial } from '../session/access.ts'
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

/** `path` is the id of the only lease to show, or empty. */
export function LeasesView({ session, path }: ViewProps) {
  // Other permissions show other keys.
  const known = useMemo(() => new Map(), [JSON.stringify(session.access.readable)])
  const loadAll = async () => (await firstLeases(session, known).catch(ignoreDenial)) ?? ('denied' as const)
  const { data, error } = usePolling(path === '' ? loadAll : () => oneLease(session, path), 2_000, [known, path])
  if (data === 'denied') return <Refusal permission="admin" />
  if (data === null) return <LoadNotice data={data} error={error} />
  const { leases, isCut } = data
  return (
    <section class="card">
      <h2>Leases</h2>
      <Fault text={error} />
      {isCut && (
        <p class="warn">
          The list is cut after {countText(leases.length, 'lease')}, and there may be more. Locks shows the lease of
          each holder.
        </p>
      )}
      {!isCut && leases.length === 0 && (
        <p class="quiet">{path ? `No lease has the id ${path}.` : 'No application has a lease.'}</p>
      )}
      <ul class="changes">
        {leases.map(lease => (
          <Lease key={lease.idText ?? lease.id} session={session} lease={lease} />
        ))}
      </ul>
    </section>
  )
}

async function oneLease({ db }: ConsoleSession, id: string): ReturnType<typeof firstLeases> {
  const lease = await db.leases.ttl(Number.isSafeInteger(Number(id)) ? Number(id) : id, { keys: true })
  return { leases: lease === null ? [] : [{ keys: null, ...lease }], isCut: false }
}

/**
 * Reads the first leases, with their keys if they have few, because the keys show what a lease is for. A lease in
 * `known` with an unchanged key count is not read again, since the requests would count as traffic.
 */
async function firstLeases({ db }: ConsoleSession, known: Map<string | number, ShownLease>) {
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

function describeKey(key: StoredKey, role = '') {
  const lock = lockOfKey(displayKey(key))
  if (lock === null) return { key, role, label: keyLabel(key), address: `#/keys/at/${toPath(key)}` }
  const label = `${lock.kind} ${lock.name}${lock.namespace && ` in ${lock.namespace}`}`
  return { key, role, label, address: `#/locks/${toPath(lock.namespace)}/` }
}

/** The current keys, and for that of a lock whether the lease holds it or waits. Undefined if the lease has ended. */
async function readKeys({ db }: ConsoleSession, { id, idText }: LeaseInfo) {
  const withRole = async (key: StoredKey) => {
    const lock = lockOfKey(displayKey(key))
    if (!lock?.name) return describeKey(key)
    const holders = await db.namespace(encodeBound(lock.namespace)).holders(lock.kind, lock.name)
    const holder = holders.find(each => each.leaseId === id)
    return describeKey(key, holder === undefined ? ' (waiting)' : ` (held by ${formatHolder(holder)})`)
  }
  const keys = (await db.leases.ttl(idText ?? id, { keys: true }))?.keys
  return keys && (await Promise.all(keys.map(withRole)))
}

function Lease({ session, lease }: { readonly session: ConsoleSession; readonly lease: ShownLease }) {
  const { id, idText, ttl, remaining, keyCount } = lease
  const ref = idText ?? id
  const [isWhole, setWhole] = useState(false)
  const isNamed = isWhole || lease.keys !== null
  // An administrator may list a lease whose keys it may not read.
  const load = async () => (isNamed ? readKeys(session, lease).catch(error => ignoreDenial(error) ?? []) : null)
  const { row, data } = useRowPolling(load, [isNamed, keyCount])
  const named = data ?? lease.keys?.map(key => describeKey(key))
  const { access } = session
  const isHidden = named?.length === 0 && keyCount > 0
  const mayRevoke = !isHidden && access.mayWriteSome('') && (named ?? []).every(each => access.may('write', each))
  const readQuestion = async (): Promise<string> => {
    const names = (await readKeys(session, lease))?.map(({ label, role }) => `\n${label}${role}`)
    if (names === undefined) throw new Error('The lease has ended.')
    return `Revoke lease ${ref} and delete ${countText(names.length, 'key')}?${names.join('')}`
  }
  const { act } = useAction()
  const remedy = `Try again, or run "stretto lease revoke ${ref}", which deletes whatever keys the lease has by then.`
  const revoke = () => askAboutCurrent(readQuestion, remedy).then(() => session.db.leases.revoke(ref))
  const toggleText = isWhole ? 'Fewer' : `All ${countText(keyCount, 'key')}`
  return (
    <li ref={row}>
      <div class="names">
        {named?.slice(0, isWhole ? undefined : keysShown).map(({ key, address, label, role }) => (
          <span key={toPath(key)}>
            <a href={address}>{label}</a>
            {role}
          </span>
        ))}
        {keyCount === 0 && <span class="quiet">no keys</span>}
        {isHidden && <span class="quiet">{countText(keyCount, 'key')} that you may not read</span>}
        {!isHidden && keyCount > keysShown && (
          <Button text={toggleText} expanded={isWhole} click={() => setWhole(!isWhole)} />
        )}
      </div>
      <span>
        ends in {formatDuration(remaining)} <span class="quiet">of {formatDuration(ttl)}</span>
      </span>
      <span class="quiet">lease {ref}</span>
      {mayRevoke && <Button text="Revoke" click={() => act(`Revoke lease ${ref}`, revoke)} />}
    </li>
  )
}
