// The interactive prompt: parsing of lines, completion, and a session on a terminal.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import fc from 'fast-check'
import { t } from 'tap'
import { complete, splitWords } from '../../bin/prompt.ts'
import { quotedForShell } from '../../bin/support/output/print.ts'
import { packageVersion } from '../../lib/node/package-version.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'

t.test('a line is split into words as in a shell', async t => {
  t.same(splitWords(' put  a "two words"  '), ['put', 'a', 'two words'])
  t.same(splitWords(`put a '{"b": "c"}' "say \\"hi\\"" x\\ y 'a'"b"c`), [
    'put',
    'a',
    '{"b": "c"}',
    'say "hi"',
    'x y',
    'abc'
  ])
  t.same(splitWords(`put a ''`), ['put', 'a', ''])
  t.throws(() => splitWords('put a "open'), /a quotation mark is not closed: "open/)
})

t.test('JSON and paths stay as typed', async t => {
  const typed = ['{"a": "} \\" ]", "b": [1, {}]}', "[it's]", '[::1]:7001', '{user}/1', 'a{', 'C:\\temp\\new', 'C:\\']
  t.strictSame(splitWords(typed.join(' ')), typed)
  t.strictSame(splitWords(String.raw`a\\b \'c\" '{' [a]"b c"`), ['a\\b', `'c"`, '{', '[a]b c'])
  for (const open of ['{"a": [1]', '["a]']) t.throws(() => splitWords(`put a ${open}`), /a bracket is not closed/)
  const property = fc.property(fc.jsonValue(), value => {
    const words = [JSON.stringify([value]), JSON.stringify({ value }, null, 1).replaceAll('\n', ''), '--prev']
    return splitWords(words.join(' ')).join('\n') === words.join('\n')
  })
  t.doesNotThrow(() => fc.assert(property))
})

t.test('commands, actions and options are completed', async t => {
  const flags = [{ long: '--keys', summary: '' }]
  const commands = [
    { name: 'lease', summary: '', actions: ['grant', 'list'], flags },
    { name: 'lock', summary: '', actions: [], flags: [] }
  ]
  t.same(complete('l', commands), [['lease ', 'lock '], 'l'])
  t.same(complete('lease ', commands), [['grant ', 'list '], ''])
  t.same(complete('lease grant --', commands), [['--keys '], '--'])
  t.same(complete('unknown x', commands), [[], 'x'])
})

t.test('a session', async t => {
  try {
    execFileSync('sh', ['-c', 'command -v script'])
  } catch {
    return t.pass('a session on a terminal', { skip: 'needs the program script' })
  }
  const home = t.testdir({})
  const env = { ...process.env, HOME: home }
  const terminal = spawn(
    'script',
    ['-qefc', `${quotedForShell(process.execPath)} ${quotedForShell(builtProgram)}`, '/dev/null'],
    {
      env,
      stdio: 'pipe'
    }
  )
  t.teardown(() => terminal.kill('SIGKILL'))
  let out = ''
  terminal.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
  const prompts = async (count: number) => {
    while (out.split('stretto> ').length <= count) await once(terminal.stdout, 'data')
  }
  await prompts(1)
  terminal.stdin.write('--version\r')
  await prompts(2)
  t.match(out, `\n${packageVersion}\r\n`)
  terminal.stdin.write('--version\r--version\r--ver') // as pasted
  await prompts(4)
  terminal.stdin.write('sion\r')
  await prompts(5)
  t.equal(out.split(`\n${packageVersion}\r\n`).length, 5, 'nothing that was typed ahead is lost')
  terminal.stdin.write('\u0004') // Ctrl-D
  const [code] = await once(terminal, 'close')
  t.equal(code, 0)
  t.equal(readFileSync(join(home, '.stretto_history'), 'utf8'), '--version\n')
})
