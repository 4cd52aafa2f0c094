// A program that awaits its store before it listens starts beside the owner of the backup. Each program needs a process
// of its own here, because the store looks at all ports of its thread.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { type Test, t } from 'tap'
import { FreshProject } from '../../helpers/package/fresh-project.ts'
import { until } from '../../helpers/time/awaited.ts'

const project = await FreshProject.create(t)
const program = project.write(
  'app.mjs',
  `import { once } from 'node:events'
  import { createServer } from 'node:http'
  import { startStore } from 'stretto/node'
  const { listensFirst, ...options } = JSON.parse(process.argv[2])
  const server = createServer(async (_, response) => response.end(String((await store.db.increment('visits')).value)))
  const listen = () => once(server.listen(0, '127.0.0.1'), 'listening')
  if (listensFirst) await listen()
  const log = { info() {}, warn: (_, text) => console.log(text), error: (_, text) => console.log(text) }
  const store = await startStore({ ...options, listen: 'localhost:0', ballast: '0', ephemeral: true, timeout: '4m', log })
  await store.ready()
  if (!listensFirst) await listen()
  console.log('listens at ' + server.address().port)`
)

function startInstance(directory: string, name: string, more: { thread: boolean; listensFirst?: boolean }) {
  const options = { dataDir: join(directory, name), backupTo: pathToFileURL(join(directory, 'bucket')).href, ...more }
  const child = spawn(process.execPath, [program, JSON.stringify(options)], { stdio: ['ignore', 'pipe', 'ignore'] })
  const exited = once(child, 'exit')
  let output = ''
  child.stdout.on('data', (data: Buffer) => (output += data.toString()))
  return {
    output: () => output,
    async visit(): Promise<string> {
      await until(`the ${name} instance listens`, () => output.includes('listens at'))
      return (await fetch(`http://127.0.0.1:${/listens at (\d+)/.exec(output)![1]}`)).text()
    },
    async [Symbol.asyncDispose](): Promise<void> {
      child.kill('SIGKILL')
      await exited
    }
  }
}

async function deploy(t: Test, thread: boolean): Promise<void> {
  const directory = t.testdir({ bucket: {} })
  await using old = startInstance(directory, 'old', { thread })
  t.equal(await old.visit(), '1')
  await using idle = startInstance(directory, 'idle', { thread, listensFirst: true })
  const request = join(directory, 'bucket', 'handover')
  await until('the idle instance asks for the backup', () => existsSync(request))
  const first = readFileSync(request, 'utf8')
  // The second request comes more than 3 s after the start.
  await until('it asks again', () => readFileSync(request, 'utf8') !== first)
  t.match(readFileSync(request, 'utf8'), '"isStarting":false', 'a port from before startStore counts')
  await using next = startInstance(directory, 'next', { thread })
  t.equal(await next.visit(), '2')
  t.match(next.output(), 'listen before it awaits the store')
  t.notMatch(idle.output(), 'listen before')
}

for (const thread of [true, false])
  t.test(`only a program without a port borrows the backup, with thread: ${thread}`, t => deploy(t, thread))
