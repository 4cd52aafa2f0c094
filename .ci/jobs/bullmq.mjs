// The first program of examples/bullmq/README.md with the installed package, and the packages that the guide names. With fewer jobs.
import assert from 'node:assert/strict'
import { readFileSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { UserDirectory } from '../support/user-directory.mjs'

const [, packages, program] = /npm install (.*)\nnpx tsx (\S+)/.exec(readFileSync('examples/bullmq/README.md', 'utf8'))
const user = new UserDirectory(...packages.split(' '))
user.write(program, readFileSync(join(user.path, program), 'utf8').replace('10_000', '1_000'))
const printed = user.run('npx', ['tsx', program])
assert.match(printed, /^n1 is killed when 250 jobs are done\n[^]*all 1000 jobs are done\n$/m)
process.stdout.write(printed)

// Nodes that cannot start end the program with an error.
rmSync(join(user.path, 'node_modules/luaparse'), { recursive: true })
assert.throws(() => user.run('npx', ['tsx', program]), { status: 1 })
