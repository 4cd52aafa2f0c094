// Interrupts a piece of work once at each of its steps, each time in a new cluster with the same seed.
//
// No test lists the steps. They are whatever passes the simulated disk and network of a node, so a step that the work
// gains later is interrupted too.
import type { SimNode } from '../../../lib/sim/node/sim-node.ts'
import { check, Violation } from '../../../lib/sim/oracle/violation.ts'

/** Makes the `step`-th step of a node from now on fail, and calls `struck` then. Returns a function that cancels it. */
export type Interruption = (node: SimNode, step: number, struck: () => void) => () => void

/** Runs `work` while the interruption of this trial waits for its step at the node. */
export type Interrupted = <Result>(node: SimNode, work: () => Promise<Result>) => Promise<Result>

/** The disk looks up the chance of an error once for each operation. */
function diskError(...chances: readonly ('ioErrorChance' | 'syncErrorChance' | 'readErrorChance')[]): Interruption {
  return ({ disk: { settings } }, step, struck) => {
    let steps = 0
    const get = (): number => {
      if (++steps === step) struck()
      return Number(steps === step)
    }
    for (const chance of chances) Object.defineProperty(settings, chance, { get })
    return () => {
      for (const chance of chances) Object.defineProperty(settings, chance, { value: 0, writable: true })
    }
  }
}

/** The process dies at a write or a message, and starts again after `downMs`. */
export function crash(death: 'killed' | 'power', downMs = 10): Interruption {
  return (node, step, struck) => {
    node.dieAfter(step, () => {
      struck()
      if (death === 'power') {
        node.disk.settings.powerCut = true
        node.disk.crash(below => node.random.below(below))
      }
      node.parts.world.after(downMs, null, () => node.start())
    })
    return () => node.dieAfter(0, () => {})
  }
}

export const writeFaults = {
  'a failed write': diskError('ioErrorChance', 'syncErrorChance'),
  'a power failure': crash('power')
}

/** For work with many flushes. A failed sync restarts the node, and what is durable changes only at a sync. */
export const syncFaults = { 'a failed sync': diskError('syncErrorChance') }

export const readFaults = { 'a failed read': diskError('readErrorChance') }

/**
 * Repeats the trial with each interruption at step 1, 2 and so on, until the work ends before that step.
 * @param trial - Prepares a cluster, finishes the work inside `interrupted`, and checks the result.
 * @throws Violation that names the interruption and the step
 */
export async function interruptEachStep(
  interruptions: Readonly<Record<string, Interruption>>,
  trial: (interrupted: Interrupted) => Promise<void>
): Promise<void> {
  for (const [name, interrupt] of Object.entries(interruptions)) {
    let lastStruck = 0
    for (let step = 1; step === lastStruck + 1; step++) {
      const struck = (): void => void (lastStruck = step)
      await trial((node, work) => {
        const cancel = interrupt(node, step, struck)
        return work().finally(cancel)
      }).catch((cause: Error) => {
        const place = `with ${name} at step ${step}`
        if (cause instanceof Violation) throw new Violation(cause.invariant, `${place}: ${cause.finding}`)
        throw new Error(`${place}: ${String(cause)}`, { cause })
      })
    }
    check(lastStruck > 0, 'IX1', () => `the work has no step for ${name}`)
  }
}
