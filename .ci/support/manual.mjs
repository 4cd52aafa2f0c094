// Reads programs and commands from the manual, so that a job tries what users copy.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'

/** The first code block of a page that contains `text`, in its code or in its opening line. */
export function blockOf(page, text) {
  const block = [...readFileSync(page, 'utf8').matchAll(/^```.+\n([\s\S]*?)^```$/gm)].find(([all]) => all.includes(text))
  assert(block !== undefined, `${page} has no code block with '${text}'`)
  return block[1]
}

/** Gives the store of a program a free port, because other jobs run beside it, and further options such as `thread: true`. */
export function withFreePort(program, ...options) {
  assert(program.includes('startStore({'), 'the program starts no store')
  return program.replace('startStore({', `$& ${["listen: '127.0.0.1:0'", "ballast: '0'", ...options].join(', ')},`)
}

/** The example order.mjs, with a new data directory for each run. `thread` is the code for that option. */
export function orderProgram({ thread = false } = {}) {
  const program = blockOf('examples/README.md', 'js order.mjs').replace(/, listen: '.+?'/, '')
  return withFreePort(program, `thread: ${thread}`).replace("'data/orders'", '$& + crypto.randomUUID()')
}

export const orderOutput = blockOf('examples/README.md', 'order 42 is placed')
