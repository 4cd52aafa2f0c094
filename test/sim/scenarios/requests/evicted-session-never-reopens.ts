// A session that is dropped because there are too many can never be opened again. Otherwise its commands could be
// executed twice.

import { commandOffset } from '../../../../lib/protocol/record.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import type { MemoryMachine } from '../../../../lib/state/application/memory-machine.ts'
import { proposalOf } from '../../../helpers/machine/counting-machine.ts'
import { memoryMachines } from '../../../helpers/sim/memory-machines.ts'
import { fateIn, Scenario } from '../../../helpers/sim/scenario.ts'

const answerBytes = 256
const commandsEach = 4096
const sessions = 14

/** Returns results of the maximum size that is stored for retries. */
class Wordy implements MemoryMachine {
  apply(): Uint8Array {
    return new Uint8Array(answerBytes)
  }

  query(): Uint8Array {
    return new Uint8Array(0)
  }

  save(): Uint8Array {
    return new Uint8Array(0)
  }

  load(): void {}
}

/**
 * The first command of a session is applied and its result lost. Other sessions fill the table, and the command is sent
 * again.
 */
export async function scenario(): Promise<void> {
  const scene = new Scenario({ seed: 102, nodes: 3, machine: memoryMachines(() => new Wordy()) })
  const leader = await scene.elect()
  const first = scene.nextProposal('once', 1)
  await scene.write(leader, first)
  const commands = Array.from({ length: commandsEach }, () => 'x')
  for (let session = 2; session < 2 + sessions; session++) {
    const proposal = proposalOf(commands, { session, serial: 1 })
    // It was opened a millisecond later.
    proposal[commandOffset.session + 7] = 2
    await scene.write(leader, proposal)
  }
  // The invariant checks would detect a second execution.
  const again = await scene.write(leader, first)
  check(fateIn(again) === 'unknown', 'IO1', () => `the fate of an applied command is ${fateIn(again)}`)
  await scene.awaitConvergence()
}
