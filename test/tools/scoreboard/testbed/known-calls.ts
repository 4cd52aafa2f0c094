// A program that makes a known number of calls, and prints what the counter has seen of them.
import { readU32 } from '../../../../lib/base/bytes.ts'
import { drainPromises } from '../../../../lib/sim/world/drain-promises.ts'
import { withCallCounter } from './call-counter.ts'

const bytes = new Uint8Array(4)

function read(count: number): void {
  for (let done = 0; done < count; done++) readU32(bytes, 0)
}

for (const count of [1_000_000, 3]) {
  // V8 optimizes this loop and inlines its call, as it does in an earlier scenario.
  read(5_000_000)
  await withCallCounter(async takeCalls => {
    await takeCalls()
    read(count)
    await drainPromises()
    console.log(JSON.stringify(await takeCalls()))
  })
}
