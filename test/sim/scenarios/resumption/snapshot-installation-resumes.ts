// A follower gets the state of its leader, and keeps no other, whichever step of the transfer fails on either side.
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { interruptEachStep, readFaults, writeFaults } from '../../../helpers/sim/interruptions.ts'
import { StoreScenario } from '../../../helpers/sim/store-scenario.ts'

const faults = { receiver: { ...writeFaults, ...readFaults }, sender: readFaults }
/** A sender repeats its offer each second. Only after 10 s would it give up and take another snapshot. */
const installationMsMax = 5_000

export async function scenario(): Promise<void> {
  for (const side of ['receiver', 'sender'] as const) {
    await interruptEachStep(faults[side], async interrupted => {
      const scene = new StoreScenario(3)
      const sender = await scene.elect()
      const receiver = scene.others(sender)[0]!
      await scene.compactWithout(receiver, scene.others(receiver))
      const { applied } = sender.node!
      receiver.start()
      await scene.awaitRunning(receiver)
      const isInstalled = (): boolean => {
        // A service manager starts a process again that has exited.
        if (receiver.exitReason !== null) receiver.start()
        return (receiver.node?.applied ?? 0) >= applied
      }
      await interrupted({ receiver, sender }[side], () =>
        scene.until('IL17', 'the snapshot is installed', isInstalled, installationMsMax)
      )
      const states = [...receiver.disk.states.keys()]
      check(states.length === 1, 'IL17', () => `the receiver keeps ${states.join(', ')}`)
      await scene.cutPower(receiver)
      check(receiver.log!.base.state > 1, 'IL17', () => 'a power failure has undone the installation')
      await scene.checkContents(receiver)
    })
  }
}
