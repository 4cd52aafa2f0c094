// The errors of `startStore`: they have a class and a code, quote what was given, and name only what was observed.
import { symlinkSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { optionNamed, optionText, respell } from '../../lib/base/errors/option-text.ts'
import { usageError } from '../../lib/base/errors/usage-error.ts'
import { StrettoError, startStore, UsageError } from '../../lib/embedded/embed.ts'
import { asProperty } from '../../lib/embedded/read-options.ts'
import { startErrorOf } from '../../lib/options/start-error.ts'
import { toOpenError } from '../../lib/storage/log/errors.ts'
import { runCli } from '../helpers/cluster/run-cli.ts'

const failureOf = (options: Parameters<typeof startStore>[0]): Promise<unknown> =>
  startStore({ listen: '127.0.0.1:0', ballast: '0', startTimeout: 0, ...options }).then(
    store => store.stop(),
    (error: unknown) => error
  )

t.test('a template spells its own options, and never changes a value', async t => {
  const value = fc.array(fc.constantFrom('--', 'data-dir', 'id', ' ', '$&', '`', '/')).map(parts => parts.join(''))
  fc.assert(
    fc.property(value, text => {
      const error = usageError`--data-dir ${text}: ${optionText`add ${optionNamed('tls-ca')}`}`
      return (
        error.message === `--data-dir ${text}: add --tls-ca` &&
        respell(error, asProperty).message === `\`dataDir\` ${text}: add \`tls.ca\``
      )
    })
  )
  const plain = new Error('--id')
  t.equal(respell(plain, asProperty), plain)
})

t.test('paths, ids and values with two hyphens are quoted as they were given', async t => {
  const directory = t.testdir({ 'shop--blue': '' })
  const dataDir = join(directory, 'data')
  const cases = [
    [{ dataDir: join(directory, 'shop--blue/data') }, 'ENOTDIR', `cannot write to ${directory}/shop--blue/data (`],
    [{ dataDir, peerSecretFile: join(directory, 'a--id') }, 'BAD_REQUEST', `${directory}/a--id`],
    [
      { dataDir, id: 'web--green', listen: undefined, cluster: { n1: '127.0.0.1:1' } },
      'BAD_REQUEST',
      "`id` 'web--green' is not in `cluster`"
    ],
    [{ dataDir, memory: '--log-max' }, 'BAD_REQUEST', "invalid `memory`: '--log-max' is not a size"]
  ] as const
  for (const [options, code, text] of cases) {
    const error = (await failureOf(options)) as UsageError
    t.ok(error instanceof UsageError, text)
    t.equal(error.code, code)
    t.ok(error.message.includes(text), error.message)
    t.ok(error.stack!.includes(error.message), 'an uncaught error prints the same message')
  }
})

t.test('a refused data directory keeps its class, and its message names the option of the call', async t => {
  const dataDir = t.testdir({})
  t.equal(await failureOf({ id: 'a--id', dataDir }), undefined)
  const error = await failureOf({ id: 'b--id', dataDir })
  t.ok(error instanceof StrettoError)
  t.match(error, { code: 'BAD_REQUEST', message: /a--id/ })
})

t.test('no other process is blamed for what this process holds', async t => {
  const directory = t.testdir({ data: {} })
  const running = await startStore({ listen: '127.0.0.1:0', dataDir: join(directory, 'data'), ballast: '0' })
  t.teardown(() => running.stop())
  const taken = await failureOf({ listen: running.address, dataDir: join(directory, 'other') })
  t.match(taken, { code: 'EADDRINUSE', message: /^127.0.0.1:\d+ is already in use: / })
  symlinkSync(join(directory, 'data'), join(directory, 'link'))
  t.match(await failureOf({ dataDir: join(directory, 'link') }), { code: 'ALREADY_STARTED', message: /^this process/ })
})

t.test('a refused second start leaves the directory locked', async t => {
  const dataDir = t.testdir({})
  const running = await startStore({ listen: '127.0.0.1:0', dataDir, ballast: '0' })
  t.teardown(() => running.stop())
  t.match(await failureOf({ dataDir, timeout: '9s' }), { code: 'ALREADY_STARTED' })
  t.match(await runCli(['inspect', dataDir]), { err: /in use/ })
})

t.test('an error of the system is explained by the call that has failed', async t => {
  const explain = (code: string, syscall: string) =>
    startErrorOf(Object.assign(new Error(code), { code, syscall }), { listen: { host: 'db', port: 80 }, dataDir: '/d' })
  t.match(explain('EACCES', 'listen'), { code: 'EACCES', message: /^cannot listen on db:80 \(EACCES\)/ })
  t.match(explain('EACCES', 'mkdir'), { code: 'EACCES', message: /^cannot write to \/d \(EACCES\)/ })
  t.match(explain('ENOTFOUND', 'getaddrinfo'), { message: /^no address was found for the name db: / })
  t.equal(explain('EMFILE', 'open'), null)
})

t.test('files that the user of the node may not open lead to chown', async t => {
  const denied = Object.assign(new Error("EACCES: permission denied, scandir '/d'"), { code: 'EACCES' })
  const ofLevel = new Error('failed to open', { cause: new Error('IO error: /d/log/CURRENT: Permission denied') })
  t.match(startErrorOf(denied, { listen: { host: 'db', port: 80 }, dataDir: '/d' }), { message: /chown -R$/ })
  for (const error of [denied, ofLevel]) t.match(toOpenError('the log', error), { fault: 'io', message: /chown -R$/ })
  t.notMatch(toOpenError('the log', new Error('EIO: i/o error, read')).message, 'chown')
})
