// Common to the scenarios of reads: a leader is cut off, and the others elect another one as soon as they may.
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { checkFresh, type ReadSetting } from './readers.ts'
import type { Scenario } from './scenario.ts'

/** Waits until a heartbeat of this leader has renewed its lease. */
export async function awaitLease(scene: Scenario, leader: SimNode): Promise<void> {
  let isRenewed = false
  scene.onSent = ({ to, message }) => {
    if (to === leader.key && message.kind === 'append-reply' && message.leaseMs > 0) isRenewed = true
  }
  await scene.until('IX1', 'a lease is renewed', () => isRenewed)
  scene.onSent = () => {}
  await scene.until('IX1', 'the leader has a lease', () => hasLease(leader), 500)
}

export function hasLease({ node, env }: SimNode): boolean {
  return node!.raft.leaseIndex(env!.now()) !== null
}

/** The other voters find the links to the leader closed, as by a router that restarts. */
export function closeLinks({ leader, rest }: ReadSetting): void {
  for (const other of rest) {
    other.node!.raft.step({ kind: 'link-closed', peer: leader.key }, other.env!.now())
    // The read makes the node take a turn, in which it sets its timer anew.
    other.node!.read({ consistency: 'linearizable', leastIndex: 0, timeoutMs: 0, until: null }, () => {})
  }
}

/** Holds back the messages between the two sides. Their links stay open for messages that were held earlier. */
export function holdCrossingMessages({ scene, side }: ReadSetting): void {
  const keys = new Set(side.map(({ key }) => key))
  scene.hold(({ from, to }) => keys.has(from) !== keys.has(to))
}

/** The other voters elect a leader and commit a command, and the old leader does not notice. */
export async function commitElsewhere({ scene, leader, rest }: ReadSetting, command: string): Promise<void> {
  await scene.write(await scene.elect(rest), scene.nextProposal(command))
  check(leader.node!.raft.status.role === 'leader', 'IX1', () => `${leader.id} has noticed that it is deposed`)
}

/** A lease read returns everything that was acknowledged before, or nothing. */
export async function checkLeaseRead(scene: Scenario, reader: SimNode, acknowledged: string): Promise<void> {
  const read = scene.beginRead(reader, 5_000, 'lease')
  await scene.pass(20)
  checkFresh(read, acknowledged)
}
