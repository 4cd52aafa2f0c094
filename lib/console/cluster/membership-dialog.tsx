// Shows the plan and the risks of a membership change before it is made.

import type { PlannedChange } from '../../client/cluster/cluster.ts'
import { useAction } from '../elements/action.tsx'
import { Button, Dialog, Fault, LoadNotice, Table, Warnings } from '../elements/components.tsx'
import { usePolling } from '../elements/polling.ts'
import type { ConsoleSession } from '../session/session.ts'

interface MembershipDialogProps {
  readonly session: ConsoleSession
  readonly change: PlannedChange
  readonly close: () => void
}

export function MembershipDialog({ session, change, close }: MembershipDialogProps) {
  const { data: plan, error } = usePolling(() => session.db.cluster.plan(change), 1_000, [])
  const { act } = useAction()
  const apply = (): void => {
    act(titleOf(change), () => applyChange(session, change))
    close()
  }
  return (
    <Dialog title={titleOf(change)} close={close}>
      <LoadNotice data={plan} error={error} />
      {plan !== null && (
        <Table columns={['', 'Now', 'After']}>
          <tr>
            <th>Voters</th>
            <td>{plan.voters.join(', ')}</td>
            <td>{plan.votersAfter.join(', ')}</td>
          </tr>
          <tr>
            <th>Failures survived</th>
            <td>{plan.tolerates}</td>
            <td>{plan.toleratesAfter}</td>
          </tr>
          <tr>
            <th>With the reachable nodes</th>
            <td>{plan.toleratesNow}</td>
            <td>{plan.toleratesNowAfter}</td>
          </tr>
        </Table>
      )}
      <Warnings texts={plan?.risks ?? []} />
      <Fault text={plan === null || plan.refused === null ? null : `Not possible now: ${plan.refused}`} />
      <div class="actions">
        <Button text="Cancel" click={close} />
        <Button main text={titleOf(change)} disabled={error !== null || plan?.refused !== null} click={apply} />
      </div>
    </Dialog>
  )
}

function titleOf(change: PlannedChange): string {
  if ('add' in change) return `Admit ${change.add}`
  if ('remove' in change) return `Remove ${change.remove}`
  return 'promote' in change ? `Make ${change.promote} a voter` : `Replace ${change.replace}`
}

async function applyChange({ db: { cluster } }: ConsoleSession, change: PlannedChange): Promise<void> {
  const options = { timeout: '30s' }
  if ('add' in change) await cluster.addMember(change.add, change.address, options)
  else if ('remove' in change) await cluster.removeMember(change.remove, options)
  else if ('promote' in change) await cluster.promote(change.promote, options)
  else await cluster.replaceMember(change.replace, options)
}
