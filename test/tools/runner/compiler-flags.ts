// Sets how V8 compiles the code of a test.

/** Lets V8 consider to optimize a function after so many bytes of executed code. Only Node 20 has that flag. */
export function budgetFlags(bytes: number): string[] {
  return process.versions.node.startsWith('20.') ? [`--interrupt-budget=${bytes}`] : []
}

/** Few functions of a test run for long enough to repay their optimization. */
const usualFlags = [...budgetFlags(2_000_000), '--no-always-sparkplug', '--max-inlined-bytecode-size-cumulative=920']

/**
 * The simulator and the state machine run the same functions for minutes. There V8 optimizes early, compiles each
 * function at its first call, and inlines a third of what it usually does, which halves the time of its optimizing
 * compiler.
 */
export const simulatorFlags = [
  ...budgetFlags(150_000),
  '--always-sparkplug',
  '--max-inlined-bytecode-size-cumulative=300'
]

/** Most tests of these directories run the simulator or the state machine, and not a real node. */
const computing =
  /^test\/(sim|raft|client|queue|collection|state|undo)\/|^test\/(system\/guarantees\/interfaces|machine\/model)/

export function compilerFlags(file: string): readonly string[] {
  return computing.test(file) ? simulatorFlags : usualFlags
}
