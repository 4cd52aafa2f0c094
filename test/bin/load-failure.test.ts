// A mistake in the module of `--machine` is reported with its file, its line and its whole message.
import { join } from 'node:path'
import { t } from 'tap'
import { runCommand } from '../helpers/cluster/run-command.ts'

const modules: Readonly<Record<string, readonly [source: string, message: RegExp]>> = {
  'comma.mjs': ['export default {\n  a: 1\n  b: 2\n}', /comma\.mjs:3: Unexpected identifier/],
  'comma.cjs': ['exports.a = {\n  a: 1\n  b: 2\n}', /comma\.cjs:3: Unexpected identifier/],
  'nested.mjs': ["import './invalid.mjs'", /invalid\.mjs:2: Unexpected token/],
  'misspelled.mjs': ["\nimport { jion } from 'node:path'", /misspelled\.mjs:2: .* named 'jion'/],
  'shop (old).mjs': ['const settings = {}\nsettings.mail.port', /shop \(old\)\.mjs:2: Cannot read/],
  'shop (old).cjs': ['const settings = {}\nsettings.mail.port', /shop \(old\)\.cjs:2: Cannot read/],
  'json.mjs': ["\nJSON.parse('{')", /json\.mjs:2: .*JSON/],
  'library.mjs': ["import { parse, string } from 'valibot'\nparse(string(), 1)", /library\.mjs:2: Invalid type/],
  'definition.mjs': ["import { defineMachine } from 'stretto/machine'\ndefineMachine({})", /definition\.mjs:2: /],
  'long.mjs': ["throw new Error('missing\\n  '.repeat(500) + '\\x1b')", /long\.mjs:1: (missing ){500}\\u001b\n/],
  'cause.mjs': ["throw new Error('no pool', { cause: new Error('refused') })", /no pool; caused by refused/],
  'object.mjs': ["throw { missing: 'PORT' }", /it has thrown \{ missing: 'PORT' \}/]
}

t.test('each kind of mistake gets one line that leads to it', async t => {
  const sources = Object.fromEntries(Object.entries(modules).map(([name, [source]]) => [name, source]))
  const directory = t.testdir({ ...sources, 'invalid.mjs': '\nconst = 1' })
  for (const [name, [, message]] of Object.entries(modules)) {
    const result = await runCommand(['cluster', '--machine', join(directory, name)])
    t.match(result, { code: 2, err: /^stretto cluster: cannot load .*\n$/ }, name)
    t.match(result.err, message)
  }
})

t.test('a module without a default machine gets a message that says what to export', async t => {
  const directory = t.testdir({
    'named.mjs': `import { defineMachine } from 'stretto/machine'
      export const shop = defineMachine({ state: {}, commands: {} })`,
    'plain.mjs': 'export default { state: {}, commands: {} }'
  })
  const load = (name: string) => runCommand(['cluster', '--machine', join(directory, name)])
  t.match(await load('named.mjs'), { code: 2, err: "write 'export default shop'" })
  t.match(await load('plain.mjs'), { code: 2, err: 'pass them to defineMachine' })
})
