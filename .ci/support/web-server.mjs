// Starts the web server of a user's application, and sends it requests.
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from './user-directory.mjs'

/** Runs `node` with these arguments, and with a free port in `PORT`. */
export async function startWebServer(args, cwd) {
  const port = await freePort()
  const child = spawn('node', args, { cwd, stdio: ['ignore', 'inherit', 'pipe'], env: { ...process.env, HOST: '127.0.0.1', PORT: port } })
  process.prependListener('exit', () => child.kill('SIGKILL'))
  let errors = ''
  child.stderr.on('data', text => (errors += text)).pipe(process.stderr)
  const closed = once(child, 'close')
  return {
    get: path => textAt(port, path, () => child.exitCode === null),
    /** Resolves with the exit code. */
    async stop(signal) {
      child.kill(signal)
      const [code] = await closed
      assert.doesNotMatch(errors, /thread of the application/)
      return code
    }
  }
}

/** The answer to one request, which waits until the server listens. */
export async function textAt(port, path, isRunning = () => true) {
  const signal = AbortSignal.timeout(120_000)
  for (;;) {
    try {
      return await (await fetch(`http://127.0.0.1:${port}${path}`, { signal, headers: { connection: 'close' } })).text()
    } catch (error) {
      if (error.cause?.code !== 'ECONNREFUSED' || !isRunning()) throw error
      await sleep(50)
    }
  }
}
