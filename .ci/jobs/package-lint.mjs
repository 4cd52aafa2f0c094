// Checks the manifest and the types of the packed package with publint and @arethetypeswrong/cli. Warnings fail too.
import { execFileSync } from 'node:child_process'
import { UserDirectory } from '../support/user-directory.mjs'

// The versions are exact, because a new rule must not fail a commit that has nothing to do with it.
const user = new UserDirectory('publint@0.3.25', '@arethetypeswrong/cli@0.18.5')
// publint suggests removing the field `browser`. It stays for bundlers that do not read `exports`.
for (const command of [['publint', '--strict'], ['attw']]) execFileSync('npx', [...command, user.tarball], { cwd: user.path, stdio: 'inherit' })
