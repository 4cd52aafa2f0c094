// The console in the browser: login, navigation and the selected view.

import { type ComponentType, options, render } from 'preact'
import { useEffect, useState } from 'preact/hooks'
import { BackupView } from './backup-view.tsx'
import { ClusterView } from './cluster/cluster-view.tsx'
import { StaleDataNotice } from './cluster/stale-data-notice.tsx'
import { CollectionsView } from './collections/collections-view.tsx'
import { WithOutcomes } from './elements/action.tsx'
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
import { hideAddress, showAddressOf, useHash } from './session/address.ts'
import { LoginForm } from './session/login-form.tsx'
import { type ConsoleLogin, type ConsoleMachine, ConsoleSession, type ViewProps } from './session/session.ts'
import { TrafficView } from './traffic/traffic-view.tsx'

interface Tab {
  readonly title: string
  readonly view: ComponentType<ViewProps>
  /** Absent if the tab applies to every cluster. */
  readonly needs?: (machine: ConsoleMachine) => boolean
  readonly forAdmins?: true
}

const hasKeys = ({ machineKind }: ConsoleMachine): boolean => machineKind === 'key-value'

const views: Readonly<Record<string, Tab>> = {
  cluster: { title: 'Cluster', view: ClusterView },
  traffic: { title: 'Traffic', view: TrafficView, forAdmins: true },
  machine: { title: 'Machine', view: MachineView, needs: ({ supportsTasks }) => supportsTasks },
  keys: { title: 'Keys', view: KeysView, needs: hasKeys },
  collections: { title: 'Collections', view: CollectionsView, needs: hasKeys },
  leases: { title: 'Leases', view: LeasesView, needs: hasKeys },
  locks: { title: 'Locks', view: LocksView, needs: hasKeys },
  queues: { title: 'Queues', view: QueuesView, needs: hasKeys },
  quotas: { title: 'Quotas', view: QuotasView, needs: hasKeys, forAdmins: true },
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

function Console() {
  const [session, setSession] = useState<ConsoleSession | null>(null)
  const [form, setForm] = useState<{ readonly fault: string | null } | null>(null)
  const showForm = (cause: 'logout' | 'interruption', fault: string | null): void => {
    hideAddress(cause)
    setForm({ fault })
  }
  const open = async (credentials: ConsoleLogin): Promise<void> => {
    const next = new ConsoleSession(credentials, session?.anyMember.address)
    try {
      await next.checkLogin()
      if (next.identity !== session?.identity) dropDraft()
      showAddressOf(next.identity)
      const endText = `${next.hasLogin ? 'Your login has ended' : 'The cluster needs a login'}. Log in to continue.`
      next.onRefused = () => showForm('interruption', endText)
      setSession(next)
      setForm(null)
    } catch (error) {
      next.close()
      showForm('interruption', credentials === null ? null : (error as Error).message)
    }
  }
  useEffect(() => void open(null), [])
  if (form !== null) return <LoginForm fault={form.fault} login={open} />
  if (session === null) return <main class="quiet">Connecting …</main>
  const logOut = (): void => {
    if (!mayLeave()) return
    session.close()
    showForm('logout', null)
  }
  return <Page session={session} logOut={logOut} />
}

function Page({ session, logOut }: { readonly session: ConsoleSession; readonly logOut: () => void }) {
  // This also learns the members, which must be known before the node of this page fails, whichever view is open.
  const machine = usePolling(() => session.describeMachine(), null, []).data
  const machineKind = machine?.machineKind ?? null
  const [, wanted, path = ''] = /^#\/(\w+)\/?(.*)$/.exec(useHash()) ?? []
  const tabs = Object.entries(views).filter(
    ([, { needs }]) => needs === undefined || (machine !== null && needs(machine))
  )
  const [name, { view: View, needs, forAdmins }] = tabs.find(([id]) => id === wanted) ?? tabs[0]!
  const loadAccess = () => session.refreshAccess(machineKind).then(() => machineKind)
  const { data, error } = usePolling(loadAccess, 60_000, [name, machineKind])
  const { user, isAdmin } = session.access
  // The view of the cluster must also appear while no node can say what the user may do.
  const isWaiting = data === null && error === null && (needs ?? forAdmins) !== undefined
  return (
    <WithOutcomes>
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
        {isWaiting ? (
          <p class="quiet">Loading …</p>
        ) : !forAdmins || isAdmin ? (
          <View key={name} session={session} path={path} machineKind={machineKind} />
        ) : machineKind === 'key-value' ? (
          <Refusal permission="admin" />
        ) : (
          <Fault text="This needs the adminToken of the cluster. Log out, and log in with it." />
        )}
      </main>
    </WithOutcomes>
  )
}

ignoreSecondClicks()
// Back can restore this page from the browser's cache after a logout on a later page, so it starts as after a reload.
addEventListener('pagehide', () => render(null, document.body))
addEventListener('pageshow', () => {
  hideAddress('interruption')
  render(<Console />, document.body)
})
