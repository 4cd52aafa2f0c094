// The console in the browser: login, navigation and the selected view.

import { type ComponentType, options, render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { BackupView } from './backup-view.tsx'
import { ClusterView } from './cluster/cluster-view.tsx'
import { StaleDataNotice } from './cluster/stale-data-notice.tsx'
import { CollectionsView } from './collections/collections-view.tsx'
import { LateFault } from './elements/action.ts'
import { Button, Fault, Refusal } from './elements/components.tsx'
import { ignoreSecondClicks } from './elements/double-click.ts'
import { visibleText } from './elements/format.ts'
import { usePolling } from './elements/polling.ts'
import { KeysView } from './keys/keys-view.tsx'
import { dropDraft, mayLeave } from './keys/unsaved-edit.ts'
import { LeasesView } from './locks/leases-view.tsx'
import { LocksView } from './locks/locks-view.tsx'
import { MachineView } from './machine/machine-view.tsx'
import { QueuesView } from './queues-view.tsx'
import { QuotasView } from './quotas-view.tsx'
import { LoginForm } from './session/login-form.tsx'
import { type ConsoleLogin, type ConsoleMachineKind, ConsoleSession, type ViewProps } from './session/session.ts'
import { TrafficView } from './traffic/traffic-view.tsx'

interface Tab {
  readonly title: string
  readonly view: ComponentType<ViewProps>
  /** Absent if the tab applies to every cluster. */
  readonly needs?: ConsoleMachineKind
  readonly forAdmins?: true
}

const views: Readonly<Record<string, Tab>> = {
  cluster: { title: 'Cluster', view: ClusterView },
  traffic: { title: 'Traffic', view: TrafficView, forAdmins: true },
  machine: { title: 'Machine', view: MachineView, needs: 'defined' },
  keys: { title: 'Keys', view: KeysView, needs: 'key-value' },
  collections: { title: 'Collections', view: CollectionsView, needs: 'key-value' },
  leases: { title: 'Leases', view: LeasesView, needs: 'key-value' },
  locks: { title: 'Locks', view: LocksView, needs: 'key-value' },
  queues: { title: 'Queues', view: QueuesView, needs: 'key-value' },
  quotas: { title: 'Quotas', view: QuotasView, needs: 'key-value', forAdmins: true },
  backup: { title: 'Backup', view: BackupView, forAdmins: true }
}

/**
 * Text of clients must not turn the words around it: marks of direction are shown escaped, wherever a view has them.
 */
options.vnode = vnode => {
  const { type, props } = vnode as { type: unknown; props: { children?: unknown } }
  if (typeof type === 'string') props.children = visibleChildren(props.children)
}

function visibleChildren(children: unknown): unknown {
  if (Array.isArray(children)) return children.map(visibleChildren)
  return typeof children === 'string' ? visibleText(children) : children
}

function useHash(): string {
  const [hash, setHash] = useState(location.hash)
  useEffect(() => {
    const changed = ({ oldURL }: HashChangeEvent): void =>
      mayLeave() ? setHash(location.hash) : history.pushState(null, '', oldURL)
    addEventListener('hashchange', changed)
    return () => removeEventListener('hashchange', changed)
  }, [])
  return hash
}

function Console() {
  const [session, setSession] = useState<ConsoleSession | null>(null)
  const [form, setForm] = useState<{ readonly fault: string | null } | null>(null)
  const hash = useHash()
  const showForm = (fault: string | null): void => setForm({ fault })
  const open = async (credentials: ConsoleLogin): Promise<void> => {
    const next = new ConsoleSession(credentials, session?.anyMember.address)
    try {
      const isSameUser = session !== null && (await next.hasUserOf(session))
      await next.checkLogin()
      if (!isSameUser) dropDraft()
      next.onRefused = () =>
        showForm(`${next.hasLogin ? 'Your login has ended' : 'The cluster needs a login'}. Log in to continue.`)
      setSession(next)
      setForm(null)
    } catch (error) {
      next.close()
      showForm(credentials === null ? null : (error as Error).message)
    }
  }
  useEffect(() => void open(null), [])
  if (form !== null) return <LoginForm fault={form.fault} login={open} />
  if (session === null) return <p class="quiet wait">Connecting …</p>
  const logOut = (): void => {
    if (!mayLeave()) return
    session.close()
    showForm(null)
  }
  return <Page session={session} hash={hash} logOut={logOut} />
}

interface PageProps {
  readonly session: ConsoleSession
  readonly hash: string
  readonly logOut: () => void
}

function Page({ session, hash, logOut }: PageProps) {
  // This also learns the members, which must be known before the node of this page fails, whichever view is open.
  const machineKind = usePolling(() => session.machineKind(), null, []).data
  const [, wanted, path = ''] = /^#\/(\w+)\/?(.*)$/.exec(hash) ?? []
  const tabs = Object.entries(views).filter(([, { needs }]) => needs === undefined || needs === machineKind)
  const [name, { view: View, needs, forAdmins }] = tabs.find(([id]) => id === wanted) ?? tabs[0]!
  const loadAccess = () => session.refreshAccess(machineKind).then(() => machineKind)
  const { data, error } = usePolling(loadAccess, 60_000, [name, machineKind])
  const [lateFault, setLateFault] = useState<string | null>(null)
  const { user, isAdmin } = session.access
  // The view of the cluster must also appear while no node can say what the user may do.
  const isWaiting = data === null && error === null && (needs ?? forAdmins) !== undefined
  return (
    <LateFault.Provider value={setLateFault}>
      <header>
        <a class="brand" href="#/cluster">
          stretto
        </a>
        <nav>
          {tabs.map(([id, { title }]) => (
            <a key={id} href={`#/${id}`} aria-current={id === name ? 'page' : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <span class="quiet user">{user ?? (session.hasLogin && 'logged in with a token')}</span>
        {session.hasLogin && <Button text="Log out" click={logOut} />}
      </header>
      <main>
        <StaleDataNotice session={session} />
        {lateFault !== null && (
          <p class="card bad" role="alert">
            An earlier action has failed: {lateFault} <Button text="Dismiss" click={() => setLateFault(null)} />
          </p>
        )}
        {isWaiting ? (
          <p class="quiet">Loading …</p>
        ) : !forAdmins || isAdmin ? (
          <View key={name} session={session} path={path} machineKind={machineKind} />
        ) : machineKind === 'key-value' ? (
          <Refusal permission="admin" />
        ) : (
          <Fault text="This needs the adminToken of the cluster. Log out, and log in with it." variant="card" />
        )}
      </main>
    </LateFault.Provider>
  )
}

ignoreSecondClicks()
render(<Console />, document.body)
