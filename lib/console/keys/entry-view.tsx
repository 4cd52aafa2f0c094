// One entry: its value, edited with compare-and-set, its history, and its lease.

import { useState } from 'preact/hooks'
import { hasCode } from '../../base/errors/errors.ts'
import { formatDuration } from '../../base/text/duration-text.ts'
import { formatSize } from '../../base/text/size-text.ts'
import type { Entry } from '../../client/client.ts'
import { cancellation, useAction } from '../elements/action.tsx'
import { Button, Fact, LoadNotice } from '../elements/components.tsx'
import { formatNumber, hexLines, textOrNull } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'
import { Breadcrumbs } from './breadcrumbs.tsx'
import { editText, isJson } from './edited-text.ts'
import { EntryHistory } from './entry-history.tsx'
import { followedEntry } from './followed-entry.ts'
import { displayKey, type StoredKey } from './key-path.ts'
import { useDraft } from './unsaved-edit.ts'

interface EntryViewProps {
  readonly session: ConsoleSession
  readonly name: StoredKey
}

export function EntryView({ session, name }: EntryViewProps) {
  const follow = async (signal: AbortSignal, show: (data: Pick<EditorProps, 'entry'>) => void): Promise<void> => {
    for await (const entry of followedEntry(session.db.watch({ key: name, initial: true, signal }))) show({ entry })
  }
  const { data, error } = usePolling(follow, null, [])
  const entry = data?.entry
  const { act } = useAction()
  const text = displayKey(name)
  const slash = text.lastIndexOf('/', text.length - 2) + 1
  return (
    <>
      <Breadcrumbs prefix={text.slice(0, slash)} name={text.slice(slash)} />
      <LoadNotice data={data} error={error} />
      {entry !== undefined && <Editor session={session} name={name} entry={entry} />}
      {entry !== undefined && (
        <EntryHistory
          session={session}
          name={name}
          present={entry}
          restore={version => act(`Restore ${text}`, () => restore(session, name, version, entry))}
        />
      )}
    </>
  )
}

/** A write that succeeds only if the entry has not changed, and that keeps its lease. */
function keeping(entry: Entry<Uint8Array> | null): { readonly ifRevision: number; readonly lease?: string | number } {
  if (entry === null) return { ifRevision: 0 }
  const lease = entry.leaseIdText ?? entry.leaseId
  return { ifRevision: entry.modRevision, ...(lease !== 0 && { lease }) }
}

/** An entry that expires keeps its expiry. A version that had one becomes permanent only if the user says so. */
async function restore(
  { db }: ConsoleSession,
  key: StoredKey,
  version: Entry<Uint8Array>,
  present: Entry<Uint8Array> | null
): Promise<unknown> {
  const options = keeping(present)
  const put = (expiry: { ttl?: string; lease?: string | number }): Promise<unknown> =>
    db.put(key, version.value, { ...options, ...expiry })
  const lease = version.leaseIdText ?? version.leaseId
  if (lease === 0 || options.lease !== undefined) return await put({})
  if (present === null && (await db.leases.ttl(lease)) !== null) return await put({ lease })
  const ttl = prompt('This version had an expiry. How long is it to live now? Write a time such as 20s, or "forever".')
  if (ttl === null) throw cancellation
  return await put(ttl === 'forever' ? {} : { ttl })
}

interface EditorProps extends EntryViewProps {
  readonly entry: Entry<Uint8Array> | null
}

function Editor({ session, name, entry }: EditorProps) {
  const [draft, setDraft] = useDraft<typeof entry>(name)
  // An edit keeps the form of the value with which it began.
  const base = draft === null ? entry : draft.base
  const stored = base === null ? '' : textOrNull(base.value)
  const editing = editText(stored ?? '')
  const isGone = entry === null && base !== null
  const mayWrite = session.access.may('write', { key: name })
  // While a write is in progress, edits would be lost with the draft.
  const { act, isBusy } = useAction()
  const change = (verb: string, write: () => Promise<unknown>, question?: string): void =>
    act(`${verb} ${displayKey(name)}`, () => write().then(() => setDraft(null), explainConflict), question)
  const remove = (): void =>
    change('Delete', () => session.db.delete(name, { ifRevision: entry!.modRevision }), `Delete ${displayKey(name)}?`)
  const discard = (): void => change('Discard the edit of', async () => {})
  const save = (): void => {
    const text = editing.toStored(draft?.text ?? '')
    const breaksJson = isJson(stored ?? '') && !isJson(text)
    if (breaksJson && !confirm('The text is no longer valid JSON. Save it anyway?')) return
    const value = new TextEncoder().encode(text)
    if (isGone) change('Save', () => restore(session, name, { ...base, value }, null), `${goneText} Create it again?`)
    else change('Save', () => session.db.put(name, value, keeping(base)))
  }
  const [isWhole, setWhole] = useState(false)
  const isLong = stored !== null && stored.length > editedLengthMax && !isWhole && draft === null
  const isOutdated = base?.modRevision !== entry?.modRevision
  const value = draft?.text ?? (stored === null || isLong ? '' : isWhole ? stored : editing.shown)
  return (
    <section class="card">
      {entry === null ? (
        <p class="quiet">This key does not exist. {mayWrite && 'Save a value to create it.'}</p>
      ) : (
        <dl class="facts">
          <Fact name="Revision" value={formatNumber(entry.modRevision)} />
          <Fact name="Created at" value={formatNumber(entry.createRevision)} />
          <Fact name="Version" value={formatNumber(entry.version)} />
          <Fact name="Size" value={formatSize(entry.value.length)} />
          {entry.leaseId !== 0 && <LeaseFacts session={session} lease={entry.leaseIdText ?? entry.leaseId} />}
        </dl>
      )}
      {stored === null ? (
        <pre class="value">{hexLines(base!.value)}</pre>
      ) : isLong ? (
        <p>
          <code>{stored.slice(0, startLength)} …</code>
        </p>
      ) : (
        <textarea
          aria-label="Value"
          spellcheck={false}
          rows={Math.min(24, Math.max(4, value.split('\n').length + 1))}
          value={value}
          readOnly={isBusy || !mayWrite}
          onInput={({ currentTarget }) => setDraft({ text: currentTarget.value, base })}
        />
      )}
      {isOutdated && (
        <p class="warn" role="alert">
          {isGone ? goneText : 'The entry has changed since you started editing it.'}
        </p>
      )}
      <div class="actions">
        {draft !== null && <Button text="Discard" disabled={isBusy} click={discard} />}
        {mayWrite && (draft !== null || entry === null) && <Button main text="Save" disabled={isBusy} click={save} />}
        {!mayWrite && <span class="quiet">You may only read this key.</span>}
        {isLong && <Button text={`Show ${mayWrite ? 'and edit ' : ''}the whole value`} click={() => setWhole(true)} />}
        {mayWrite && draft === null && entry !== null && <Button text="Delete" disabled={isBusy} click={remove} />}
      </div>
    </section>
  )
}

const goneText = 'The key has expired or was deleted since you started editing it.'

function explainConflict(error: unknown): never {
  if (!hasCode(error, 'CONDITION_FAILED')) throw error
  throw new Error('Someone else has changed the entry. Discard any edit to see the current value.')
}

/** When the lease of an entry ends, and the entry with it. */
function LeaseFacts({ session, lease }: { readonly session: ConsoleSession; readonly lease: string | number }) {
  const { data } = usePolling(() => session.db.leases.ttl(lease), 1_000, [session, lease])
  return (
    <>
      {data !== null && <Fact name="Ends in" value={formatDuration(data.remaining)} />}
      <Fact name="Lease" value={String(lease)} />
    </>
  )
}

/** A browser takes seconds to lay out a megabyte of text. */
const editedLengthMax = 100_000
const startLength = 2_000
