// The views keep their last data while the cluster cannot answer, so this notice stands above each of them.
import { usePolling } from '../elements/polling.ts'
import type { ViewProps } from '../session/session.ts'

export function StaleDataNotice({ session }: Pick<ViewProps, 'session'>) {
  const { data, error } = usePolling(() => session.anyMember.status(), 2_000, [session])
  const leaderless = data?.leader === null ? `${data.id} has no leader, which needs a majority of the voters` : null
  const cause = error === null ? leaderless : 'no node answers with its status'
  if (cause === null) return null
  return (
    <p class="card warn" role="alert">
      The data on this page may be old, because {cause}.
    </p>
  )
}
