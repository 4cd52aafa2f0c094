// Downloads a backup, and checks backups in the browser.

import { useState } from 'preact/hooks'
import { formatSize } from '../base/text/size-text.ts'
import { type CheckedBackup, checkWholeBackup } from '../storage/backup/backup-check.ts'
import { useAction } from './elements/action.tsx'
import { Button, Fact } from './elements/components.tsx'
import { saveFile } from './elements/save-file.ts'
import type { ViewProps } from './session/session.ts'

interface Task {
  readonly file: string
  readonly state: 'loading' | 'checking' | CheckedBackup
  /** The progress, from 0 to 1. */
  readonly progress?: number
}

export function BackupView({ session, machineKind }: ViewProps) {
  const [task, setTask] = useState<Task | null>(null)
  const check = async (file: string, content: Blob): Promise<void> => {
    let read = 0
    setTask({ file, state: 'checking' })
    const state = await checkWholeBackup(sourceOf(content), ({ length }) => {
      read += length
      setTask({ file, state: 'checking', progress: read / content.size })
    })
    setTask({ file, state })
  }
  const { act, isBusy } = useAction(() => setTask(last => (typeof last?.state === 'object' ? last : null)))
  const download = async (): Promise<void> => {
    const file = newName()
    setTask({ file, state: 'loading' })
    const content = await session.backup()
    await check(file, content)
    saveFile(file, content, session.signal)
  }
  const contents = machineKind === 'key-value' ? 'all keys, leases, quotas, users and roles' : 'the whole state'
  return (
    <section class="card">
      <h2>Backup</h2>
      <p>A backup contains {contents}. The cluster keeps serving meanwhile.</p>
      <div class="tools">
        <Button main text="Download a backup" disabled={isBusy} click={() => act('Download a backup', download)} />
        <label class="button plain">
          Check a backup file
          <input
            type="file"
            disabled={isBusy}
            onChange={({ currentTarget }) => {
              const chosen = currentTarget.files?.[0]
              currentTarget.value = ''
              if (chosen !== undefined) act(`Check ${chosen.name}`, () => check(chosen.name, chosen))
            }}
          />
        </label>
      </div>
      {task !== null && <Result task={task} />}
      <p class="quiet">The check runs in your browser: it finds every missing or altered byte. The file stays here.</p>
      <h3>Test a restore</h3>
      <pre>stretto snapshot verify FILE</pre>
      <h3>Restore it as a new cluster</h3>
      <pre>stretto snapshot restore FILE --id n1 --data-dir NEW --cluster n1=HOST:PORT</pre>
    </section>
  )
}

function Result({ task: { file, state, progress = 0 } }: { readonly task: Task }) {
  if (state === 'loading')
    return <p role="status">Downloading {file}: it begins after a few seconds, when the state is on disk.</p>
  if (state === 'checking') {
    return (
      <p role="status">
        Checking {file} <progress value={progress} />
      </p>
    )
  }
  const { clusterId, madeAt, last, size, membership } = state.header
  return (
    <div role="status">
      <p class="good">{file} is complete and unaltered.</p>
      <dl class="facts">
        <Fact name="Cluster" value={clusterId} />
        <Fact name="Created" value={new Date(madeAt).toLocaleString()} />
        <Fact name="Contains" value={`${formatSize(size)}, up to record ${last.index}@${last.term}`} />
        <Fact name="Members" value={membership.members.map(({ id, address }) => `${id} at ${address}`).join(', ')} />
      </dl>
    </div>
  )
}

function sourceOf(content: Blob) {
  return {
    size: content.size,
    read: async (from: number, to: number) => new Uint8Array(await content.slice(from, to).arrayBuffer())
  }
}

/** Such as `stretto-2026-01-31T12-05.backup`. */
function newName(): string {
  return `stretto-${new Date().toISOString().slice(0, 16).replace(':', '-')}.backup`
}
