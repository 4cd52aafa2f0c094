// A node that has just been cut off answers the first read of an `update` from an outdated state. Neither the result
// nor the error of the call may rest on that read.
import { Client } from '../../../../lib/client/kv-client.ts'
import { keyValueMachines } from '../../../../lib/sim/node/machines.ts'
import type { SimNode } from '../../../../lib/sim/node/sim-node.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { SimulatedCaller } from '../../../../lib/sim/workload/workload.ts'
import { closeLinks } from '../../../helpers/sim/lost-leader.ts'
import { allReaders, forEachReader, type ReadSetting } from '../../../helpers/sim/readers.ts'

type Value = string | null

/** What the cut-off node has under a key, and what the others then store. */
const histories: readonly (readonly [Value, Value])[] = [
  ['old', 'new'],
  [null, 'new'],
  ['old', null],
  ['same', 'same']
]
/** The cluster refuses a commit with this option before it compares the entry. */
const lostLock = { fencing: { key: 'lock', fencingToken: 1 } }

/** Each ends its call with the text `saw VALUE` if it gets the current value. */
const functions: Record<string, (value: Value, isCurrent: boolean) => string | Promise<string>> = {
  returns: value => `saw ${value}`,
  throws: value => Promise.reject(new Error(`saw ${value}`)),
  fenced: (value, isCurrent) => (isCurrent ? Promise.reject(new Error(`saw ${value}`)) : 'outdated')
}

const cases = histories.flatMap(([before, after]) =>
  Object.entries(functions).map(([name, change]) => ({ key: `${name}/${before}/${after}`, before, after, change }))
)

export async function scenario(): Promise<void> {
  for (const isHealed of [true, false])
    await forEachReader(allReaders, { seed: 7, machine: keyValueMachines }, setting =>
      updateAfterMissedWrites(setting, isHealed)
    )
}

async function updateAfterMissedWrites(setting: ReadSetting, isHealed: boolean): Promise<void> {
  const { scene, leader, reader, rest } = setting
  const connect = ({ parts }: SimNode, caller: number): Client =>
    new Client<string>({ ...new SimulatedCaller(scene.cluster, caller).parts, learnsMembers: false }, [parts.address])
  const [writing, updating] = [connect(rest[0]!, 2), connect(reader, 4)]
  const resultsOf = async <T>(calls: readonly Promise<T>[]): Promise<T[]> => {
    let hasEnded = false
    void Promise.allSettled(calls).then(() => (hasEnded = true))
    await scene.until('IL5', 'the calls end', () => hasEnded)
    return await Promise.all(calls)
  }
  const store = (key: string, value: Value): Promise<unknown> =>
    value === null ? writing.delete(key) : writing.put(key, value)
  await resultsOf([updating.ready(), ...cases.map(({ key, before }) => store(key, before))])
  await scene.pass(2_000)

  const held = scene.hold(({ from, to }) => to === reader.key || from === reader.key)
  if (reader === leader) {
    await scene.pass(5)
    closeLinks(setting)
    await scene.elect(rest)
  }
  await resultsOf(cases.filter(({ before, after }) => before !== after).map(({ key, after }) => store(key, after)))
  let runs = 0
  const calls = cases.map(({ key, after, change }) =>
    updating
      .update(key, value => (runs++, change(value, value === after)), {
        timeout: 3_000,
        ...(key.startsWith('fenced') && lostLock)
      })
      .then(
        ({ value }) => value,
        (error: Error & { code?: string }) => error.code ?? error.message
      )
  )
  await scene.pass(50)
  check(runs >= cases.length, 'IX1', () => `only ${runs} functions have run at the cut-off node`)
  if (!isHealed) await resultsOf(calls)
  scene.letAllPass()
  for (const { release } of held) release()
  const outcomes = await resultsOf(calls)
  await scene.pass(500)
  const entries = await resultsOf(cases.map(({ key }) => writing.get(key)))
  for (const [at, { key, after }] of cases.entries()) {
    const [outcome, stored] = [outcomes[at], entries[at]?.value ?? null]
    const isUndecided = !isHealed && outcome === 'TIMED_OUT'
    check(outcome === `saw ${after}` || isUndecided, 'IK5', () => `the update of '${key}' has ended with '${outcome}'`)
    const expected = key.startsWith('returns') ? `saw ${after}` : after
    check(stored === expected || (isUndecided && stored === after), 'IK5', () => `'${key}' has the value '${stored}'`)
  }
}
