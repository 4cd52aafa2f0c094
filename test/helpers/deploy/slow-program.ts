// Turns the program of a recipe into one that is slow to start and to stop, with the start and shutdown of the manual.
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { until } from '../time/awaited.ts'
import type { Instance } from './recipe-site.ts'

const slowParts = `
import { createCollection } from 'stretto/collection'
import { createQueue } from 'stretto/queue'

function hang(what) {
  console.log(what, 'hangs')
  return new Promise(() => setInterval(() => {}, 1000))
}
const users = createCollection(store.db, 'users/', 'json', { unique: { email: ['email'] } })
const reports = createQueue(store.db, 'reports')
const worker = reports.work(() => hang('a job'))
`
const slowRoute = `
  if (request.url === '/hang') return reports.add('all orders', { timeout: '4m' }).then(() => hang('a request'))`

function blockWith(page: string, words: string): string {
  const block = Array.from(page.matchAll(/```js.*?\n(.*?)```/gs), ([, code]) => code!).find(code =>
    code.includes(words)
  )
  if (block === undefined) throw new Error(`the page has no program with ${words}`)
  return block
}

/** Writes a program that awaits a collection before it listens and whose jobs never end, and returns its name. */
export function writeSlowProgram({ directory, page }: { readonly directory: string; readonly page: string }): string {
  const guide = readFileSync(new URL('../../../docs/develop/embedded-store.md', import.meta.url), 'utf8')
  const start = blockWith(guide, 'STOPPED').replace('store.ready()', 'users.ready()')
  // The recipes name this timeout for a short grace period. The longer one is tested in virtual time.
  const shutdown = blockWith(page, 'worker.stop').replace("'15s'", "'1s'")
  const program = blockWith(page, 'startStore')
    // On a busy machine, the calls that follow the start may need more than the usual timeout.
    .replace('log: console', "$&, timeout: process.env.CALL_TIMEOUT ?? '4m'")
    .replace(/^const server = .*/m, `${slowParts}$&${slowRoute}`)
    .replace(/\.listen\(.*/s, `\n${shutdown}console.log('the program waits')\n${start}`)
  writeFileSync(join(directory, 'slow.mjs'), program)
  return 'slow.mjs'
}

/** Begins a request and a job that never end. Any of the instances may get the job. */
export async function beginEndlessWork(...instances: readonly Instance[]): Promise<void> {
  void instances[0]!.get('/hang')
  for (const what of ['a request', 'a job'])
    await until(what, () => instances.some(({ out }) => out.includes(`${what} hangs`)))
}
