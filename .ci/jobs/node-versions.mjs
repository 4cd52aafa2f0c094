// The built package on each supported version of Node, fetched from the registry: the program starts a node, serves a client
// and stops, the example order.mjs runs, and a store runs in each way in which people start a process.
import { execFile, execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { orderOutput, orderProgram } from '../support/manual.mjs'

const versions = ['20.19', '22', '24', '26']
const program = 'dist/bin/stretto.js'
const run = promisify(execFile)
const directory = mkdtempSync(join(tmpdir(), 'stretto-node-'))

async function check(version) {
  const prefix = join(directory, version)
  await run('npm', ['install', '--no-audit', '--no-fund', '--prefix', prefix, `node@${version}`])
  const node = join(prefix, 'node_modules', '.bin', 'node')
  const data = ['--listen', '127.0.0.1:0', '--ballast', '0', '--data-dir', join(prefix, 'data')]
  const server = spawn(node, [program, 'start', ...data], { stdio: ['ignore', 'pipe', 'inherit'] })
  const ended = new Promise(resolve => server.on('exit', resolve))
  try {
    const endpoint = await new Promise((resolve, reject) => {
      let log = ''
      server.stdout.on('data', text => {
        log += text
        const ready = /"event":"ready".*?"address":"([^"]+)"/.exec(log)
        if (ready !== null) resolve(ready[1])
      })
      void ended.then(code => reject(new Error(`Node ${version}: the server ended with ${code}:\n${log}`)))
    })
    const client = async (...args) => (await run(node, [program, ...args, '--endpoints', endpoint])).stdout
    await client('put', 'key', 'value')
    const value = await client('get', 'key', '--raw')
    if (value !== 'value') throw new Error(`Node ${version}: read '${value}' instead of 'value'`)
    server.kill('SIGTERM')
    const code = await ended
    if (code !== 0) throw new Error(`Node ${version}: the server stopped with exit code ${code}`)
    const order = orderProgram().replace("'data/orders'", JSON.stringify(join(prefix, 'orders')))
    const { stdout } = await run(node, ['--input-type=module', '--eval', order])
    if (stdout !== orderOutput) throw new Error(`Node ${version}: order.mjs prints '${stdout}'`)
    console.log(`Node ${(await run(node, ['--version'])).stdout.trim()} runs the program`)
    return node
  } finally {
    server.kill('SIGKILL')
  }
}

try {
  const nodes = await Promise.all(versions.map(check))
  const env = { ...process.env, NODES: nodes.join(delimiter) }
  execFileSync('npm', ['test', '--silent', '--', 'test/system/package/process-starts.test.ts'], { env, stdio: 'inherit' })
} finally {
  rmSync(directory, { recursive: true, force: true })
}
