// A node starts with the metadata slot that was written last: the other one has an older acknowledged log id.

import { SlotImage } from '../../../../lib/sim/disk/sim-slots.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { openedMetadata } from '../../../helpers/log/opened-metadata.ts'
import { VirtualTime } from '../../../helpers/time/virtual-time.ts'

/** In each run of the node another number of acknowledged ids is written, so that either slot is the last one. */
export function scenario(): void {
  const time = new VirtualTime()
  const image = new SlotImage()
  let index = 0
  for (let writes = 1; writes <= 4; writes++) {
    const store = openedMetadata(image, time)
    for (let write = 1; write <= writes; write++) {
      store.recordAcknowledged({ index: ++index, term: 1, chain: index })
      time.run(100)
    }
    const { acknowledged } = openedMetadata(image, time).metadata
    check(acknowledged.index === index, 'IP3', () => `id ${acknowledged.index} is read after ${index} was acknowledged`)
  }
}
