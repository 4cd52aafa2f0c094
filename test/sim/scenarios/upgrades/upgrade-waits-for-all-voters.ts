// The machine version rises only while all voters are connected and support it.

import { blockHeaderBytes, recordKind, recordOffset } from '../../../../lib/protocol/record.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { blocksOf, Scenario } from '../../../helpers/sim/scenario.ts'

/** A sync then takes 20 to 220 ms. */
const slowFactor = 200

/**
 * Nodes change between an old and a new program: first two of three support the new version, then all of them have, but
 * never at the same time.
 */
export async function scenario(): Promise<void> {
  for (let seed = 240; seed < 244; seed++) {
    const scene = new Scenario({ seed, nodes: 3 })
    const [one, two, three] = scene.cluster.nodes as [SimNode, SimNode, SimNode]
    await scene.elect()
    for (const node of [one, two]) await renew(scene, node, 2)
    await stays(scene, 'with two of three')
    three.crash('killed')
    await stays(scene, 'with the third down')
    three.versionMax = 1
    three.start()
    await scene.elect()
    one.crash('killed')
    // The others have noticed the disconnect.
    await scene.pass(10)
    await renew(scene, three, 2)
    await stays(scene, 'with one node down that may return with the old program')
    one.versionMax = 1
    one.start()
    await stays(scene, 'after it has returned with the old program')
    one.crash('killed')
    one.versionMax = 2
    one.start()
    await risesOnSlowDisks(scene)
    await scene.write(await scene.elect())
    await scene.pass(1_000)
    for (const node of scene.cluster.nodes) {
      const count = orders(node)
      check(count === 1, 'IU1', () => `the log of ${node.id} has ${count} version entries`)
    }
  }
}

async function renew(scene: Scenario, node: SimNode, versionMax: number): Promise<void> {
  node.crash('killed')
  node.versionMax = versionMax
  node.start()
  await scene.elect()
}

/**
 * The leader looks for a version to propose every 50 ms.
 * With slow disks it does so again before the first entry is committed.
 */
async function risesOnSlowDisks(scene: Scenario): Promise<void> {
  const { nodes } = scene.cluster
  for (const { disk } of nodes) disk.settings.slowFactor = slowFactor
  await scene.until('IU1', 'the version rises', () => nodes.every(node => versionOf(node) === 2))
  for (const { disk } of nodes) disk.settings.slowFactor = 1
}

async function stays(scene: Scenario, when: string): Promise<void> {
  await scene.elect()
  for (let at = 0; at < 4; at++) {
    await scene.write(scene.cluster.leader!)
    await scene.pass(250)
  }
  for (const node of scene.cluster.running) {
    const version = versionOf(node) ?? 1
    check(version === 1, 'IU1', () => `${node.id} runs version ${version} ${when}`)
  }
}

function versionOf({ replicated }: SimNode): number | undefined {
  return replicated?.version
}

function orders(node: SimNode): number {
  const kindAt = blockHeaderBytes + recordOffset.kind
  return blocksOf(node).filter(({ bytes }) => bytes[kindAt] === recordKind.version).length
}
