// A vote is announced only once both metadata slots hold it: corruption of one slot must not make a node
// vote twice in a term.

import { SlotImage } from '../../../../lib/sim/disk/sim-slots.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { openedMetadata } from '../../../helpers/log/opened-metadata.ts'
import { VirtualTime } from '../../../helpers/time/virtual-time.ts'

/** After each vote that is reported durable, either slot is corrupt in turn. */
export function scenario(): void {
  for (const corrupt of [0, 1] as const) {
    const time = new VirtualTime()
    const image = new SlotImage()
    for (let term = 1; term <= 4; term++) {
      const store = openedMetadata(image, time)
      let isDurable = false
      store.save({ hardState: { term, vote: 'n2.0000000000000002' } }, () => (isDurable = true))
      time.until(() => isDurable)
      const altered = new Uint8Array(image.durable[corrupt]!)
      altered[30]! ^= 1
      image.durable[corrupt] = altered
      for (const slot of [0, 1] as const) image.cached[slot] = image.durable[slot]
      const { hardState } = openedMetadata(image, time).metadata
      check(hardState.term === term && hardState.vote !== null, 'IP3', () => `the vote of term ${term} is forgotten`)
    }
  }
}
