// Runs `npm test` on the newest Node in a copy of the project, without what a server for continuous integration has and
// a laptop may lack: root, further loopback addresses, a network, installed programs, plain paths, and UTC. The run must
// print no warning.
import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { useNewestNode } from '../support/newer-node.mjs'

const nobody = 65_534
// As on macOS, the other addresses of 127.0.0.0/8 have a route, but nothing can listen or answer there.
const isolate = `
  ip link set lo up
  ip address del 127.0.0.1/8 dev lo
  ip address add 127.0.0.1/32 dev lo
  ip route add 127.0.0.0/8 dev lo src 127.0.0.1
  exec setpriv --reuid ${nobody} --regid ${nobody} --clear-groups "$@"`
const runIsolated = (command, options) => spawnSync('unshare', ['--net', 'sh', '-ec', isolate, 'sh', ...command], options)

useNewestNode()
if (runIsolated(['node', '--version']).status !== 0) {
  console.log('it needs root, network namespaces, ip, setpriv, and a Node that every user may run')
  process.exit(77) // the test runner lists it as skipped
}

const home = mkdtempSync(join(tmpdir(), 'stretto-home-'))
process.on('exit', () => rmSync(home, { recursive: true, force: true }))
const [project, programs, temporary] = ['my projects/stretto', 'bin', 'private/tmp'].map(name => join(home, name))
for (const directory of [project, programs, temporary]) mkdirSync(directory, { recursive: true })
execFileSync('cp', ['-a', ...readdirSync('.').filter(name => !['.git', '.tap'].includes(name)), project])
for (const name of ['node', 'npm', 'sh'])
  symlinkSync(execFileSync('sh', ['-c', `command -v ${name}`], { encoding: 'utf8' }).trim(), join(programs, name))
// On macOS, the path of the temporary directory leads through a symbolic link.
symlinkSync(temporary, join(home, 'tmp'))
execFileSync('chown', ['-hR', `${nobody}:${nobody}`, home])

const variables = [`HOME=${home}`, `PATH=${programs}`, `TMPDIR=${home}/tmp/`, 'TZ=America/St_Johns', 'LANG=de_DE.UTF-8']
if (process.env.TEST_SEED !== undefined) variables.push(`TEST_SEED=${process.env.TEST_SEED}`)
const { status, stderr } = runIsolated(['env', '-i', ...variables, 'npm', 'test', '--silent', '--', ...process.argv.slice(2)], {
  cwd: project,
  stdio: ['ignore', 'inherit', 'pipe'],
  encoding: 'utf8'
})
process.stderr.write(stderr)
assert.equal(status, 0, 'npm test has failed')
// A node reports a start that takes several seconds, which only shows that this machine is busy.
const warnings = stderr.replaceAll(/^start\w+: the node is (ready|not ready yet: .*)\n/gm, '')
assert.equal(warnings, '', 'npm test has passed, but printed warnings')
