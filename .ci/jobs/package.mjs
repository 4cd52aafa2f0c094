// Packs the package, installs it into an empty project, and uses it there as a stranger would. With `--git`, also installs it from its git
// repository, where npm builds it: that is the last commit.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { orderOutput, orderProgram } from '../support/manual.mjs'

const directory = mkdtempSync(join(tmpdir(), 'stretto-package-'))
const run = (command, args, cwd) => execFileSync(command, args, { cwd, encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] })

try {
  const tarball = run('node', ['test/helpers/package/pack.mjs'], process.cwd())
  const { version } = JSON.parse(run('node', ['-p', 'JSON.stringify(require("./package.json"))'], process.cwd()))
  writeFileSync(join(directory, 'package.json'), JSON.stringify({ name: 'stranger', private: true, type: 'module' }))
  run('npm', ['install', '--silent', '--no-audit', '--no-fund', tarball], directory)
  const printed = run('npx', ['stretto', '--version'], directory).trim()
  if (printed !== version) throw new Error(`stretto --version says ${printed}, the package ${version}`)
  writeFileSync(
    join(directory, 'use.mjs'),
    `import { connect, StrettoError } from 'stretto'
     import { connect as again } from 'stretto/client'
     import { startNode, startStore } from 'stretto/node'
     import { simulate } from 'stretto/sim'
     const { operations, violations } = await simulate({ nodes: 3, faults: ['crash', 'partition'], duration: '2s' })
     if (operations === 0 || violations.length > 0) process.exit(2)
     if (connect !== again || typeof startNode !== 'function' || typeof startStore !== 'function' || typeof StrettoError !== 'function') process.exit(1)`
  )
  run('node', ['use.mjs'], directory)
  writeFileSync(join(directory, 'order.mjs'), orderProgram())
  assert.equal(run('node', ['order.mjs'], directory), orderOutput)
  process.stdout.write(run('npx', ['stretto', 'demo'], directory))
  console.log(`the package ${version} installs and runs`)
  if (process.argv.includes('--git')) {
    run('npm', ['uninstall', '--silent', 'stretto'], directory)
    run('npm', ['install', '--silent', '--no-audit', '--no-fund', `git+${pathToFileURL(process.cwd())}`], directory)
    run('node', ['use.mjs'], directory)
    console.log('it installs from a git URL')
  }
} finally {
  rmSync(directory, { recursive: true, force: true })
}
