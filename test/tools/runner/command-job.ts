// Runs a command of `suites.ts` as a test, which passes if the command ends with 0.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import type { Test } from 'tap'

/** A command that cannot run here ends with this code, and prints the reason as its last line. */
const skipCode = 77
/** The end of the output of a failed command that is reported. */
const outputLengthMax = 20_000

export function isCommand(job: string): boolean {
  return !job.startsWith('test/')
}

export async function runCommandJob(t: Test, command: string): Promise<void> {
  // A command that uses tap itself would take these for the orders of a runner.
  const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^_?TAP(_|$)/.test(name)))
  const child = spawn('bash', ['-uc', command], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  t.teardown(() => void child.kill())
  let output = ''
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text: string) => (output = (output + text).slice(-outputLengthMax)))
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null]
  if (code === skipCode) t.pass('all of it', { skip: output.trim().split('\n').at(-1) || true })
  else t.ok(code === 0, `it ends with ${signal ?? code}`, { output, at: null, stack: '' })
}
