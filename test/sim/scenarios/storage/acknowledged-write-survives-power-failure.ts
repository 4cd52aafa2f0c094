// The power of all nodes fails at the moment of an acknowledgement, and one node does not return. The others still
// have the write. Killing a process cannot show this, because the operating system keeps data that was never synced.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { Scenario } from '../../../helpers/sim/scenario.ts'

const rounds = 12

export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 1, nodes: 3 })
  const { nodes } = scene.cluster
  const acknowledged: string[] = []
  for (let round = 0; round < rounds; round++) {
    const leader = await scene.elect()
    const command = `write ${round}`
    const { kind } = await scene.write(leader, scene.nextProposal(command))
    check(kind === 'answer', 'IL5', () => `'${command}' is not acknowledged`)
    acknowledged.push(command)
    for (const node of nodes) node.crash('power')

    const absent = round % 2 === 0 ? leader : scene.others(leader)[0]!
    const majority = scene.others(absent)
    for (const node of majority) node.start()
    await scene.until('IL1', 'the nodes open their logs', () => majority.every(({ node }) => node !== null))
    const found = await scene.read(await scene.elect(majority))
    const lost = acknowledged.filter(each => !found.includes(each))
    check(lost.length === 0, 'ID1', () => `a power failure has lost the acknowledged ${lost.join(', ')}`)
    absent.start()
    await scene.awaitConvergence()
  }
}
