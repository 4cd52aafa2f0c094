// A login on a terminal, against a node with users.
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { t } from 'tap'
import { quotedForShell } from '../../bin/support/output/print.ts'
import { builtProgram } from '../helpers/cluster/built-program.ts'
import { NodeWithUsers } from '../helpers/cluster/node-with-users.ts'

t.test('the password is asked for before a value or a transaction is typed', async t => {
  try {
    execFileSync('sh', ['-c', 'command -v script'])
  } catch {
    return t.pass('a login on a terminal', { skip: 'needs the program script' })
  }
  const harness = await NodeWithUsers.start(t)
  const type = async (args: string, text: string): Promise<unknown> => {
    const command = `${quotedForShell(process.execPath)} ${quotedForShell(builtProgram)} ${args} --user eve --endpoints ${harness.address}`
    const terminal = spawn('script', ['-qefc', command, '/dev/null'], { stdio: 'pipe' })
    t.teardown(() => terminal.kill('SIGKILL'))
    let out = ''
    terminal.stdout.setEncoding('utf8').on('data', (more: string) => (out += more))
    while (!out.includes('password of eve: ')) await once(terminal.stdout, 'data')
    terminal.stdin.write('pass:word\r')
    while (!/password of eve: \r*\n/.test(out)) await once(terminal.stdout, 'data')
    terminal.stdin.write(`${text}\n\u0004`) // Ctrl-D
    const [code] = await once(terminal, 'close')
    t.notMatch(out, 'pass:word')
    return code
  }
  t.equal(await type('put a/typed -', 'one'), 0)
  t.equal(await type('txn', '{"then":[{"put":"a/txn","value":"two"}]}'), 0)
  const db = harness.client({ user: 'eve', password: 'pass:word' })
  t.equal((await db.get('a/typed'))?.value, 'one\n')
  t.equal((await db.get('a/txn'))?.value, 'two')
})
