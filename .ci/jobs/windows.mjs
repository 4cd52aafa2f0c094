// The packed program with Node for Windows, under Wine: a cluster survives the loss of its leader, and a node its end by force.
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { freePort, UserDirectory } from '../support/user-directory.mjs'

const user = new UserDirectory()
const programs = join(user.path, 'windows')
const env = { ...process.env, WINEPREFIX: join(user.path, 'wine'), WINEDEBUG: '-all' }
try {
  user.run('wine', ['--version'])
  user.run('micromamba', ['create', '-y', '-q', '-p', programs, '-c', 'conda-forge', '--platform', 'win-64', 'nodejs=20'])
} catch (error) {
  console.log(`it needs Wine, and Node for Windows from conda-forge (${error.message.split('\n', 1)[0]})`)
  process.exit(77) // the test runner lists it as skipped
}
const endAll = () => spawnSync('wineserver', ['-k'], { env })
// Wine writes into its directory until it ends, so it must end before that directory is removed.
process.prependListener('exit', endAll)
execFileSync('wine', ['reg', 'add', 'HKCU\\Software\\Wine', '/v', 'Version', '/d', 'win10', '/f'], { env, stdio: 'ignore' })

/** Node cannot write to the pipes of Wine, so the output goes to a file. */
function start(output, args) {
  const file = openSync(output, 'w')
  const program = [join(programs, 'node.exe'), 'node_modules/stretto/dist/bin/stretto.js', ...args]
  const child = spawn('wine', program, { cwd: user.path, env, stdio: ['ignore', file, file] })
  closeSync(file)
  return child
}

async function stretto(...args) {
  const output = join(user.path, 'output')
  const [code] = await once(start(output, args), 'exit')
  const text = readFileSync(output, 'utf8')
  assert.equal(code, 0, `${args.join(' ')}: ${text}`)
  return text
}

assert.match(await stretto('demo'), /No acknowledged write was lost/)
const address = `127.0.0.1:${await freePort()}`
for (const earlier of ['', 'one']) {
  const ended = once(start(join(user.path, 'log'), ['start', '--listen', address, '--data-dir', 'data']), 'exit')
  await stretto('wait-ready', '--endpoints', address)
  if (earlier !== '') assert.match(await stretto('get', 'key', '--endpoints', address), /"value":"one"/)
  await stretto('put', 'key', 'one', '--endpoints', address)
  endAll()
  await ended
}
assert.equal(JSON.parse(await stretto('inspect', 'data')).sound, true)
console.log('a cluster and a single node work with Node for Windows')
