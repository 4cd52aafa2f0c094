// Keeps the client of an embedded node in the same cluster as that node.
//
// While the node is still starting, the client uses other nodes. If their cluster is ephemeral, it may end, and the
// node then enters a new cluster that is restored from the backup.
//
// A client that has had no answer yet moves to the new cluster, because the application has seen nothing of the old
// one. It sends its pending writes again. A restore keeps the sessions of clients, so no write is applied twice.
//
// A client that has had an answer cannot move: the restore may be missing writes and locks that the application has
// seen. The instance must then end. That is checked before the node restores the backup, which would be wasted work.
import { StrettoError } from '../base/errors/errors.ts'
import type { ClientContext } from '../client/connection/requests.ts'
import { hasHadAnswer } from '../client/connection/seen-state.ts'
import type { ControlledServer } from './controlled-server.ts'

/** Calls `stranded` with the error that the instance must end with, if the client cannot follow the node. */
export function followOwnNode(node: ControlledServer, client: ClientContext, stranded: (error: Error) => void): void {
  const { connections } = client
  const check = (own: string): void => {
    const used = connections.clusterId
    if (used === null || used === own || !hasHadAnswer(client)) return
    const text = `the client has used cluster ${used}, and the node belongs to cluster ${own}: start this instance again`
    stranded(new StrettoError('STOPPED', text, { fate: 'not-applied' }))
  }
  node.onEntering(check)
  connections.movesTo = connection => {
    const { clusterId } = connection.welcome!
    if (clusterId === connections.clusterId) return false
    if (connection.isLocal) check(clusterId)
    const { active } = connections
    if (hasHadAnswer(client) || (active !== null && !connection.isLocal)) return false
    const warm = active && connections.alternativeTo(active, Number.POSITIVE_INFINITY)
    for (const former of [warm, active]) if (former !== connection) former?.close('the client follows its own node')
    return true
  }
}
