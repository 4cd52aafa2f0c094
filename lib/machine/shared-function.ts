// `shared`: the part of a query that is equal for all who may see it.
//
// A call of a shared function runs nothing. It returns a placeholder, which the node replaces by the answer once the
// query has returned it. Any other use of the placeholder throws, so that no query can mistake it for data.
import { refuseInput } from '../base/errors/errors.ts'
import { isPlainFunction } from './define.ts'
import type { MachineFunction } from './definition.ts'

/** An application can hold several copies of this package, so no class can identify a placeholder. */
const callField = /* @__PURE__ */ Symbol.for('stretto.shared')
const countsField = /* @__PURE__ */ Symbol.for('stretto.sharedCounts')

/** The placeholder that a function of `shared` returns. The caller of the query gets the `Result`. */
export interface Shared<Result> {
  /** It exists only in the type. */
  readonly '~shared': Result
}

export interface SharedCall {
  readonly run: MachineFunction
  readonly input: unknown
}

/**
 * Lets live queries with different inputs share their work. A query checks its caller, and then returns a call of the
 * shared function as its whole result. A node runs that function once for all equal inputs, always on the same revision
 * as the check. Declare it once, outside of the query.
 *
 * @param run - It gets a context of its own, and knows nothing about the caller except its input.
 * @example
 * const greeting = shared((_context, room: string) => `Welcome to ${room}`)
 * defineMachine({ state: {}, commands: {}, queries: { greeting: (_context, room: string) => greeting(room) } })
 */
export function shared<Result, Input = void>(
  run: (context: never, input: Input) => Result
): (input: Input) => Shared<Result> {
  if (!isPlainFunction(run)) refuseInput('shared needs a function that is not async')
  processCounts().declarations++
  return (input, ...others: unknown[]) => {
    if (others.length > 0) throw new TypeError('a shared function takes one input and no context: call it in a query')
    processCounts().calls++
    return new Proxy({ run, input }, placeholderTraps) as object as Shared<Result>
  }
}

const placeholderTraps: ProxyHandler<SharedCall> = {
  get(call, name) {
    if (name === callField) return call
    // The node looks for `then` in every result, to detect a promise.
    return name === 'then' ? undefined : refuseUse()
  },
  set: refuseUse,
  has: refuseUse,
  ownKeys: refuseUse,
  getPrototypeOf: refuseUse
}

function refuseUse(): never {
  throw new TypeError('the call of a shared function must be the whole result of a query: use a plain function here')
}

/** Runs a query, and returns either its result or the call with which it has ended. @throws TypeError */
export function resultOrSharedCall(query: () => unknown): { readonly result: unknown } | SharedCall {
  const declaredBefore = processCounts().declarations
  const result = query()
  if (processCounts().declarations !== declaredBefore)
    throw new TypeError(
      'it declares a shared function, which no other call could share: move `shared` out of the query'
    )
  return sharedCallOf(result) ?? { result }
}

/**
 * Runs any function of a machine, and fails if it has made a placeholder that it does not return. No trap notices
 * `if (isMember(user))` or an ignored `requireMember(user)`, and such a check would admit everybody. @throws TypeError
 */
export function refusingDroppedCalls(run: () => unknown): unknown {
  const counts = processCounts()
  const callsBefore = counts.calls
  const result = run()
  const calls = counts.calls - callsBefore
  if (calls > 1 || (calls === 1 && sharedCallOf(result) === undefined)) refuseUse()
  return result
}

function sharedCallOf(result: unknown): SharedCall | undefined {
  return (result as { readonly [callField]?: SharedCall } | null | undefined)?.[callField]
}

/** All copies of this package count together, because one may define the machine that another runs. */
function processCounts(): { declarations: number; calls: number } {
  const globals = globalThis as { [countsField]?: ReturnType<typeof processCounts> }
  globals[countsField] ??= { declarations: 0, calls: 0 }
  return globals[countsField]
}
