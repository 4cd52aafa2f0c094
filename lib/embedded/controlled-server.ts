// What the embedded layer needs of a node, wherever that runs: in this thread, in another one, or in the simulator.
import type { Readiness } from '../node/status.ts'
import type { OwnLinks } from '../server/clients/own-node-net.ts'
import type { NodeServer } from '../server/server.ts'
import { explainReadiness } from './wait-report.ts'

export interface ControlledServer
  extends Pick<NodeServer, 'address' | 'status' | 'on' | 'onEntering' | 'start' | 'stop'> {
  /** Reads the readiness without blocking. A node in another thread offers this, because its `status` blocks. */
  askReadiness?(): Promise<Readiness>
}

/** A node, and the links on which the client of its process reaches it. */
export interface LinkedServer {
  readonly server: ControlledServer
  readonly links: OwnLinks
}

export function readinessOf(server: ControlledServer): Readiness | Promise<Readiness> {
  return server.askReadiness?.() ?? explainReadiness(server.status())
}
