// Loads an entry point from the build of a checkout, so that two releases are compared in the form that users run.
import { createRequire } from 'node:module'
import { resolve } from 'node:path'

/** `entry` is a key of `exports`, such as `./client`. */
export function loadBuiltEntry(directory: string, entry: string): unknown {
  const require = createRequire(resolve(directory, 'package.json'))
  const { exports } = require('./package.json') as { exports: Record<string, { default: string }> }
  // tsx would resolve the name of the package to the sources of this checkout.
  return require(exports[entry]!.default)
}
