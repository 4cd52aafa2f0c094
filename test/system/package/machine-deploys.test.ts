// Follows the guide to deploys in a fresh project, with three processes and a bucket. Only the ports differ.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { t } from 'tap'
import { freePorts } from '../../../bin/support/cluster/local-cluster.ts'
import { LoopbackBucket } from '../../helpers/cluster/loopback-bucket.ts'
import { FreshProject } from '../../helpers/package/fresh-project.ts'

/** The comment after a command is what it prints. */
const commandWithOutput = /^(.+?) +# (.+)$/gm

t.test('each command of machine-deploys.md succeeds, and prints what the page says', { timeout: 600_000 }, async t => {
  const [project, bucket, ports] = await Promise.all([FreshProject.create(t), LoopbackBucket.start(t), freePorts(3)])
  const page = readFileSync(new URL('../../../docs/operate/machine-deploys.md', import.meta.url), 'utf8').replaceAll(
    /:710([1-3])/g,
    (_, number) => `:${ports[number - 1]}`
  )
  for (const [, name, program] of page.matchAll(/^```js (\S+)\n([\s\S]*?)^```$/gm)) project.write(name!, program!)
  const commands = [...page.matchAll(/^```sh\n([\s\S]*?)^```$/gm)].map(([, block]) => block).join('')
  const binaries = join(project.directory, 'node_modules/.bin')
  mkdirSync(binaries)
  symlinkSync(join('../stretto', project.manifest.bin['stretto']!), join(binaries, 'stretto'))

  // npx would only find that link, and costs more than the command itself.
  const script = `npx() { ${binaries}/"$@"; }\n${commands.replaceAll(commandWithOutput, 'echo "printed $($1)"')}`
  const env = { ...process.env, ...bucket.variables, AWS_REGION: 'us-east-1', BUCKET: 's3://bucket/fares' }
  const shell = spawn('bash', ['-euc', script], { cwd: project.directory, env, detached: true })
  const ended = once(shell, 'exit')
  const [out, err] = [text(shell.stdout), text(shell.stderr)]
  const killNodes = (): void => void (shell.exitCode !== 0 && process.kill(-shell.pid!, 'SIGKILL'))
  t.teardown(() => shell.exitCode === null && killNodes())
  const [code] = await ended
  killNodes()

  t.equal(code, 0, 'all commands succeed', { err: await err })
  const printed = [...(await out).matchAll(/^printed (.*)$/gm)].map(([, line]) => line)
  const promised = [...commands.matchAll(commandWithOutput)].map(([, , line]) => line)
  t.strictSame(printed, promised)
  t.equal(promised.length, 7)
  t.notMatch(await err, /differ|cannot be used|executes the last commands again/)
})
