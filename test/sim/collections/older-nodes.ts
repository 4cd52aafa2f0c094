// Nodes that refuse the extension of a query, and a watch of several observations, as release 0.5.0 does.
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { malformedQueryText } from '../../../lib/protocol/kv/indexes/bounds.ts'
import { decodeReadRequests } from '../../../lib/protocol/kv/queries.ts'
import { malformedIndexWatchText, readWatch } from '../../../lib/protocol/kv/watches.ts'
import { keyValueMachines, type MakeMachine } from '../../../lib/sim/node/machines.ts'

export function machinesWithOlderNodes(isOlder: (node: string) => boolean, onRefusal: () => void): MakeMachine {
  const refusal = (text: string): StrettoError => {
    onRefusal()
    return new StrettoError('BAD_REQUEST', text)
  }
  return parts => {
    const made = keyValueMachines(parts)
    const { machine } = made
    const [query, feed] = [machine.query.bind(machine), machine.feed!.bind(machine)]
    machine.query = (request, done, ...rest) => {
      const isUnknown = isOlder(parts.node) && decodeReadRequests(request).some(each => 'extension' in each)
      if (isUnknown) parts.env.defer(() => done(refusal(malformedQueryText), new Uint8Array(0)))
      else query(request, done, ...rest)
    }
    machine.feed = (...given) => {
      const watches = feed(...given)
      const begin = watches.begin.bind(watches)
      watches.begin = (number, request, credit) => {
        const observations = readWatch(request).observed?.observations ?? []
        if (isOlder(parts.node) && observations.length > 1) throw refusal(malformedIndexWatchText)
        begin(number, request, credit)
      }
      return watches
    }
    return made
  }
}
