// Keyv 6 needs a newer Node than stretto, so the project has Keyv 5. `.ci/jobs/keyv.mjs` installs Keyv 6 elsewhere.
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { Keyv as Keyv5 } from 'keyv'

const project = process.env['KEYV_6_PROJECT']

export const hasKeyv6 = project !== undefined

/** The options of a test that needs Keyv 6. */
export const needsKeyv6 = { skip: !hasKeyv6 && 'it needs Keyv 6: run node .ci/jobs/keyv.mjs' }

/** The newest release that is installed. The tests call only what the types of Keyv 5 have too. */
export const Keyv: typeof Keyv5 = project === undefined ? Keyv5 : createRequire(join(project, 'main.js'))('keyv').Keyv

export { Keyv5 }
