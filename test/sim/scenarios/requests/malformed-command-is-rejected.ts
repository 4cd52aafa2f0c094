// Malformed commands in the log get an error as their result on all nodes. An exception would stop every node, and
// again at each restart.

import { writeU16, writeU32, writeU64 } from '../../../../lib/base/bytes.ts'
import { Random } from '../../../../lib/base/random.ts'
import { cutBlock } from '../../../../lib/protocol/block.ts'
import { commandOffset, recordKind, recordOffset } from '../../../../lib/protocol/record.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { incrementsOf } from '../../../helpers/machine/increment-proposals.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'
import { flushed } from '../../../helpers/sim/wait-for-flush.ts'

/**
 * A leader without validation proposes random bytes. All nodes apply them and continue, also after a restart from the
 * log or from a later state. A leader with validation refuses them.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 241, nodes: 3, machine: keyValueMachines })
  const random = new Random(241)
  for (let round = 0; round < 4; round++) {
    const leader = await scene.elect()
    await scene.write(leader, incrementsOf(['a'], 1 + round))
    await scene.awaitConvergence()
    putUnchecked(leader, nonsense(random))
    await scene.until('IX1', 'all have applied it', () => isLevel(scene) || scene.cluster.nodes.some(hasFailed))
    check(!scene.cluster.nodes.some(hasFailed), 'IX1', () => `a command has stopped a node: ${scene.lines.join('; ')}`)
    for (const proposal of nonsense(random)) {
      const result = await scene.write(leader, proposal)
      check(result.kind !== 'refused' || result.fate === 'not-applied', 'IO1', () => 'a refusal with another fate')
    }
    const write = (): Promise<unknown> => scene.write(leader, incrementsOf(['a'], 100 + round))
    await (round % 2 === 0 ? write() : flushed(scene, write))
    await scene.awaitConvergence()
    for (const node of scene.cluster.nodes) node.crash('killed')
    for (const node of scene.cluster.nodes) node.start()
  }
  await scene.elect()
  await scene.awaitConvergence()
  check(!scene.cluster.nodes.some(hasFailed), 'IX1', () => `a command has stopped a node: ${scene.lines.join('; ')}`)
}

function hasFailed(node: SimNode): boolean {
  return node.failures > 0
}

function isLevel(scene: Scenario): boolean {
  const { nodes } = scene.cluster
  const last = nodes[0]!.node?.raft.status.last.index
  return nodes.every(({ node }) => node !== null && node.applied === last && node.raft.status.last.index === last)
}

/** As a leader would that has no check: in one block, with stamps of its own. */
function putUnchecked(leader: SimNode, proposals: readonly Uint8Array[]): void {
  const { raft, clusterTime } = leader.node!
  const block = cutBlock(0, raft.status.term, leader.log!.tail, clusterTime, proposals)
  raft.step({ kind: 'propose', block }, leader.env!.now())
  // Any question begins a turn.
  leader.node!.read({ consistency: 'linearizable', leastIndex: 0, timeoutMs: 0, until: null }, () => {})
}

/** Sound records, as far as their length goes, and everything else in them as it comes. */
function nonsense(random: Random): Uint8Array[] {
  const noise = (length: number): Uint8Array => Uint8Array.from({ length }, () => random.below(256))
  const proposals: Uint8Array[] = []
  const change = (alter: (proposal: Uint8Array) => void): void => {
    const proposal = incrementsOf(['a', 'b'], 200 + random.below(50))
    alter(proposal)
    proposals.push(proposal)
  }
  const commands = commandOffset.commands
  for (const token of [0xc1, 0x80, 0xdf, 0xc7, 0xd4, 0xdd, 0x9f, 0xc0])
    change(proposal => void (proposal[commands] = token))
  for (let count = 0; count < 20; count++) change(proposal => proposal.set(noise(proposal.length - commands), commands))
  for (const count of [0, 1, 3, 65_535]) change(proposal => writeU16(proposal, commandOffset.count, count))
  for (const at of [commandOffset.session, commandOffset.serial, commandOffset.floor, commandOffset.notAfter]) {
    for (const value of [0, 2 ** 52, Number.MAX_SAFE_INTEGER]) change(proposal => writeU64(proposal, at, value))
    change(proposal => proposal.fill(0xff, at, at + 8))
  }
  change(proposal => void (proposal[recordOffset.kind] = recordKind.resolve))
  change(proposal => void (proposal[recordOffset.flags] = 0xff))
  for (let length = 32; length < commands; length += 9) {
    const short = new Uint8Array(length)
    writeU32(short, recordOffset.length, length)
    short[recordOffset.kind] = recordKind.command
    proposals.push(short)
  }
  return proposals
}
