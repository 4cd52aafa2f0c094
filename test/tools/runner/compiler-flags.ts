// Sets how V8 compiles the code of a test. The budget is the number of bytes of executed code after which it considers
// to optimize a function.

/** Few functions of a test run for long enough to repay their optimization. */
const usualFlags = ['--interrupt-budget=2000000', '--no-always-sparkplug', '--max-inlined-bytecode-size-cumulative=920']

/**
 * The simulator and the state machine run the same functions for minutes. There V8 optimizes early, compiles each
 * function at its first call, and inlines a third of what it usually does, which halves the time of its optimizing
 * compiler.
 */
export const simulatorFlags = [
  '--interrupt-budget=150000',
  '--always-sparkplug',
  '--max-inlined-bytecode-size-cumulative=300'
]

/** Most tests of these directories run the simulator or the state machine, and not a real node. */
const computing = /^test\/(sim|raft|client|queue|collection|state|undo)\/|^test\/system\/guarantees\/interfaces/

export function compilerFlags(file: string): readonly string[] {
  return computing.test(file) ? simulatorFlags : usualFlags
}
