// A snapshot is neither installed nor kept if the log of another leader overtakes it, at whichever of its steps.
import type { Done } from '../../../../lib/base/env.ts'
import { keyValueMachines, type MakeMachine } from '../../../../lib/sim/node/machines.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { type Interruption, interruptEachStep } from '../../../helpers/sim/interruptions.ts'
import { StoreScenario } from '../../../helpers/sim/store-scenario.ts'

/** Holds back the answer to one operation of a state that a node creates. */
class StalledState {
  /** Delivers the answer; null while none is held back. */
  resume: (() => void) | null = null
  #stalls: (() => boolean) | null = null

  readonly interrupt: Interruption = (_node, step, struck) => {
    let steps = 0
    this.resume = null
    this.#stalls = () => {
      if (++steps === step) struck()
      return steps === step
    }
    return () => (this.#stalls = null)
  }

  readonly make: MakeMachine = parts => {
    const { store, env } = parts
    const stalls = this.#stalls
    const held =
      (done: Done): Done =>
      error => {
        if (this.#stalls !== null && stalls?.()) this.resume = () => env.defer(() => done(error))
        else done(error)
      }
    const [open, write, close] = [store.open.bind(store), store.write.bind(store), store.close.bind(store)]
    store.open = done => open(held(done))
    store.write = (batch, synced, done) => write(batch, synced, held(done))
    store.close = done => close(held(done))
    const made = keyValueMachines(parts)
    const closeMachine = made.machine.close.bind(made.machine)
    let closings = 0
    made.machine.close = done => {
      check(++closings === 1, 'IX1', () => 'a machine is closed twice, which that of an application need not allow')
      closeMachine(done)
    }
    return made
  }
}

export async function scenario(): Promise<void> {
  for (const leads of [false, true]) {
    const state = new StalledState()
    await interruptEachStep({ 'a stalled state': state.interrupt }, async interrupted => {
      const scene = new StoreScenario(3, state.make)
      const sender = await scene.elect()
      const [receiver, successor] = [scene.others(sender)[0]!, scene.others(sender)[1]!]
      await scene.compactWithout(receiver, [sender])
      receiver.start()
      await scene.awaitRunning(receiver)
      const { run, forServer } = receiver.node!
      await interrupted(receiver, () =>
        scene.until('IL3', 'the snapshot arrives', () => state.resume !== null || run.hasEnded)
      )
      if (state.resume === null) return
      for (const next of leads ? [successor, receiver] : [successor]) {
        scene.cluster.leader!.node!.transferLeadership(next.key)
        await scene.until('IL1', `${next.id} leads`, () => scene.cluster.leader === next)
        await scene.end(scene.connect(next).put('later', next.id))
        await scene.awaitConvergence()
      }
      state.resume()
      await scene.pass(500)
      check(!run.hasEnded, 'IL17', () => 'the node has gone back to a snapshot that its log had overtaken')
      // An erasure waits for the end of the transfer, and fails if another copy of the state remains.
      check(!forServer.isReceivingSnapshot, 'IL17', () => 'the transfer never ends')
      check(receiver.disk.states.size === 1, 'IL17', () => 'the overtaken snapshot stays on the disk')
      await scene.checkContents(receiver)
    })
  }
}
