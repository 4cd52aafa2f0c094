// The members with their present state, the failures that the cluster survives, and changes of the membership.

import { useState } from 'preact/hooks'
import { formatDuration } from '../../base/text/duration-text.ts'
import { formatSize } from '../../base/text/size-text.ts'
import type { PlannedChange } from '../../client/cluster/cluster.ts'
import { useAction } from '../elements/action.tsx'
import { Button, Fact } from '../elements/components.tsx'
import { formatNumber } from '../elements/format.ts'
import { usePolling } from '../elements/polling.ts'
import type { ViewProps } from '../session/session.ts'
import { type ClusterState, headlineOf, loadCluster, type MemberState } from './member-state.ts'
import { MembershipDialog } from './membership-dialog.tsx'

export function ClusterView({ session, machineKind }: ViewProps) {
  const { data, error } = usePolling(() => loadCluster(session), 1_000, [session])
  const [change, setChange] = useState<PlannedChange | null>(null)
  const { act } = useAction()
  if (error !== null) return <UnknownState error={error} />
  if (data === null) return <p class="quiet">Loading …</p>
  const { leader, term, revision, version, members } = data
  return (
    <>
      <Summary cluster={data} />
      <dl class="facts">
        <Fact name="Leader" value={leader ?? 'none'} />
        <Fact name="Term" value={formatNumber(term)} />
        <Fact name="Revision" value={formatNumber(revision)} />
        <Fact name="Release" value={version} />
      </dl>
      <section class="card">
        <h2>Members</h2>
        <div class="members">
          {members.map(state => (
            <Member
              key={state.member.id + state.member.incarnation}
              state={state}
              replaces={members.some(({ member }) => member.id === state.member.id && member.role !== 'waiting')}
              change={session.access.isAdmin && (data.tolerates ?? 0) >= 0 ? setChange : null}
              lead={id => act(`Make ${id} the leader`, () => session.db.cluster.transferLeader(id))}
            />
          ))}
        </div>
      </section>
      {machineKind !== null && <AddNode cluster={data} machineKind={machineKind} />}
      {change !== null && <MembershipDialog session={session} change={change} close={() => setChange(null)} />}
    </>
  )
}

/** Replaces the last known state, which would show dead nodes as alive. */
function UnknownState({ error }: { readonly error: string }) {
  return (
    <section class="card summary bad" role="alert">
      <strong>The state of the cluster is unknown</strong>
      <span class="quiet">Your browser gets the status of no member, and keeps trying: {error}</span>
    </section>
  )
}

function Summary({ cluster }: { readonly cluster: ClusterState }) {
  const { leader, redundancy, tolerates, backup } = cluster
  const { level, text } = headlineOf(cluster)
  const open = cluster.members.filter(({ status }) => status?.openToNetwork === true).map(({ member }) => member.id)
  return (
    <section class={`card summary ${level}`} role="status">
      <strong>{text}</strong>
      <span class="quiet">
        {leader === null && tolerates! >= 0
          ? 'A majority of the voters answers your browser'
          : (redundancy ?? `Your browser cannot reach the leader: the console of ${leader} shows all members`)}
      </span>
      {backup !== null && <span class="quiet">Backup: {backup}</span>}
      {open.length > 0 && (
        <span class="badge warn">Open to any machine that reaches {open.join(', ')}: remove --no-require-auth</span>
      )}
    </section>
  )
}

interface MemberProps {
  readonly state: MemberState
  /** A member has this id: a waiting node takes its place. */
  readonly replaces: boolean
  /** Null without a majority or the permission `admin`, which every change needs. */
  readonly change: ((change: PlannedChange) => void) | null
  readonly lead: (id: string) => void
}

function Member({ state: { member, status, isReachable, level, text }, replaces, change, lead }: MemberProps) {
  const { id, address, role, leader } = member
  const admission = replaces ? { replace: id, address } : { add: id, address }
  return (
    <article>
      <h3>{id}</h3>
      <span class={`badge ${level}`}>{text}</span>
      <div class="quiet">
        {/* The badge has the role of a healthy member. */}
        {address} {level !== 'good' && role !== 'waiting' && (leader ? 'leader' : role)}
      </div>
      {status !== null && (
        <ul class="quiet">
          {status.zone != null && <li>zone {status.zone}</li>}
          <li>up {formatDuration(status.uptimeMs)}</li>
          <li>{formatSize(status.rssBytes)} memory</li>
          <li>{formatSize(status.logBytes + status.stateBytes)} data</li>
          <li>{formatSize(status.freeBytes)} free</li>
          {status.failedSave && <li class="warn">{status.failedSave}</li>}
        </ul>
      )}
      {change !== null && (
        <div class="actions">
          {role === 'waiting' && <Button main text="Admit" click={() => change(admission)} />}
          {role === 'voter' && !leader && isReachable !== false && <Button text="Make leader" click={() => lead(id)} />}
          {role === 'learner' && <Button text="Make voter" click={() => change({ promote: id })} />}
          {role !== 'waiting' && <Button text="Remove" click={() => change({ remove: id })} />}
        </div>
      )}
    </article>
  )
}

function AddNode({ cluster, machineKind }: Pick<ViewProps, 'machineKind'> & { readonly cluster: ClusterState }) {
  const { joinAddress, hasPeerSecret } = cluster
  const command = `stretto start${machineKind === 'defined' ? ' --machine FILE' : ''} --id NAME --listen HOST:PORT`
  const call = `${machineKind === 'key-value' ? 'startStore({' : 'startNode({ ...options,'} id: 'NAME'`
  const [flag, option] = hasPeerSecret ? [' --peer-secret-file FILE', ", peerSecretFile: 'FILE'"] : ['', '']
  return (
    <section class="card">
      <h2>Add a node</h2>
      <p class="quiet">
        Start it with an empty data directory. Add the options for TLS if the other members have them.
      </p>
      {machineKind !== 'deterministic' && <pre>{`${command} --join ${joinAddress}${flag}`}</pre>}
      <pre>{`await ${call}, listen: 'HOST:PORT', dataDir: 'data/NAME',\n  join: ['${joinAddress}']${option} })`}</pre>
    </section>
  )
}
