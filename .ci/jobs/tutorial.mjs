// Follows the tutorial as a reader does: in a new directory that has only the packed package.
import { resolve } from 'node:path'
import { UserDirectory } from '../support/user-directory.mjs'

const user = new UserDirectory()
console.log(user.run(process.execPath, [resolve('.ci/support/readme.mjs'), resolve('docs/develop/tutorial.md')]))
