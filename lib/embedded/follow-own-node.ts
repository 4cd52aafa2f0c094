// Keeps the client of an instance in the same cluster as its node.
//
// While the node waits, the client uses the other nodes. Their cluster may end, and the node then enters the next one.
// A client that has had no answer yet follows it, because the application knows nothing of the first cluster. It sends
// its pending writes again with their session and serial. A restore keeps the sessions, so none is applied twice.
//
// A client that has had an answer cannot follow: the restore may lack the writes and locks that the application has
// seen. Its instance must end, and it does so before its node has restored the backup in vain.
import { StrettoError } from '../base/errors.ts'
import type { ClientContext } from '../client/connection/requests.ts'
import type { ControlledServer } from './controlled-server.ts'

/** Calls `stranded` with the error that the instance must end with, if the client cannot follow the node. */
export function followOwnNode(node: ControlledServer, client: ClientContext, stranded: (error: Error) => void): void {
  const { connections } = client
  const hasHadAnswer = (): boolean => client.seenIndex > 0 || client.seenRevision > 0
  const check = (own: string): void => {
    const used = connections.clusterId
    if (used === null || used === own || !hasHadAnswer()) return
    const text = `the client has used cluster ${used}, and the node belongs to cluster ${own}: start this instance again`
    stranded(new StrettoError('STOPPED', text, { fate: 'not-applied' }))
  }
  node.onEntering(check)
  connections.movesTo = connection => {
    const { clusterId } = connection.welcome!
    if (clusterId === connections.clusterId) return false
    if (connection.isLocal) check(clusterId)
    const { active } = connections
    if (hasHadAnswer() || (active !== null && !connection.isLocal)) return false
    const warm = active && connections.alternativeTo(active, Number.POSITIVE_INFINITY)
    for (const former of [warm, active]) if (former !== connection) former?.close('the client follows its own node')
    return true
  }
}
