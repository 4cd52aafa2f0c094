// Finds the id of a node whose options have none, so that all nodes can share their options. It is the id in the data
// directory, or else that of the entry in --cluster which names this machine.
import { resolve } from 'node:path'
import { membersHere } from '../cluster/dns/own-record.ts'
import type { NodeId } from '../raft/types.ts'
import { heldId } from './dns-cluster.ts'

/** Returns the id; undefined if nothing determines it. */
export async function findOwnId(
  values: ReadonlyMap<string, string>,
  cluster: ReadonlyMap<NodeId, string> | null,
  directory: string
): Promise<NodeId | undefined> {
  const dataDir = values.get('data-dir')
  const held = dataDir === undefined ? undefined : await heldId(resolve(directory, dataDir))
  if (held !== undefined || cluster === null) return held
  const listed = [...cluster].map(([id, address]) => ({ id, address }))
  const here = membersHere(listed, [values.get('advertise'), values.get('listen')])
  // Several nodes can run on one machine.
  return here.length === 1 ? here[0]!.id : undefined
}
