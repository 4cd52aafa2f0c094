// Warns that a restart would change the state of a `jsonMachine`.
//
// The node goes on, because `load` may rebuild the value, and because a node that ended would lose it immediately.
import { quote } from '../base/errors/message-text.ts'
import type { NodeLog } from '../node/run/log.ts'
import type { SaveListener } from '../state/application/json-machine.ts'
import { findNonJsonValue, nonJsonRemedy } from '../state/application/non-json-value.ts'

/** Each save blocks the node. This limit covers the 10,000 objects for which a state in memory is meant. */
const valuesMax = 100_000

/** Returns a listener that logs the first value that JSON does not preserve, and searches no further after that. */
export function jsonStateWarning(log: Pick<NodeLog, 'warn'>): SaveListener {
  let hasWarned = false
  return state => {
    const found = hasWarned ? null : findNonJsonValue(state, valuesMax)
    if (found === null) return
    hasWarned = true
    const { type, field } = found
    const subject =
      field === null ? "the machine's state is" : `the field ${quote(field)} of the machine's state contains`
    const problem = `a value that JSON does not preserve (${type}), so a restart can lose or change it`
    log.warn({ event: 'machine' }, `${subject} ${problem}: ${nonJsonRemedy}`)
  }
}
