// The client with which a node calls its own cluster, logged in with the tokens of `startNode`.
import { MachineClient } from '../../client/machine-client.ts'
import type { ClientParts } from '../../client/session-client.ts'

export interface NodeTokens {
  readonly token?: string | undefined
  readonly adminToken?: string | undefined
}

/**
 * Sends `token`, and `adminToken` as a password beside it. A node that does not know this `adminToken` ignores the
 * password, so a cluster keeps serving while it gets one, or changes it, node by node.
 */
export class NodeClient extends MachineClient {
  constructor(parts: ClientParts, endpoints: readonly string[], name: string, { token, adminToken }: NodeTokens) {
    super(parts, endpoints, { name, token })
    if (adminToken !== undefined) Object.assign(this.hello, { user: '', password: adminToken })
  }
}
