// A secret in the wrong place is not printed, and a placeholder is not taken for a secret.
import { generateKeyPairSync } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { inspect } from 'node:util'
import { t } from 'tap'
import { runProgram } from '../../bin/program.ts'
import { connect } from '../../lib/client/client.ts'
import { readBackupKeyFile } from '../../lib/options/backup-keys.ts'
import { readSecretValue } from '../../lib/options/peer-secret.ts'
import { runCommand } from '../helpers/cluster/run-command.ts'

const hexadecimal = '5e'.repeat(32)
const base64 = `${'aB/3'.repeat(10)}xyz=`

/** Only for command lines that do not get to their action. */
async function refusalOf(...args: string[]): Promise<string> {
  let text = ''
  const write = (more: string): void => void (text += more)
  const code = await runProgram(args, { out: write, err: write })
  return `${code} ${text}`
}

t.test('no command repeats a secret that stands in the place of its file', async t => {
  const pem = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
  const pemForms = [Buffer.from(pem).toString('base64'), pem.slice(pem.indexOf('\n') + 1)]
  const remedy = 'write the secret to a file, and give the name of that file'
  const options = [
    ['get', '--peer-secret-file'],
    ['get', '--token-file'],
    ['get', '--password-file'],
    ['get', '--tls-key'],
    ['undo', '--backup-key-file']
  ] as const
  for (const [command, option] of options) {
    for (const secret of [hexadecimal, base64, ...pemForms]) {
      const line = `2 stretto ${command}: ${option} names no file, and looks like the secret itself: ${remedy}\n`
      t.equal(await refusalOf(command, 'key', option, secret), line)
    }
  }
})

t.test('the variables of TLS take PEM with line breaks', async t => {
  const pem = generateKeyPairSync('ed25519').privateKey.export({ type: 'pkcs8', format: 'pem' }).toString()
  const env = { STRETTO_TLS_KEY: pem }
  t.match(await runCommand(['get', 'key'], { env }), { code: 2, err: /--tls-cert and --tls-key must be used together/ })
  t.match(await runCommand(['start', '--data-dir', t.testdir({})], { env }), {
    code: 2,
    err: /add --tls-cert and --tls-ca/
  })
})

t.test('the value of an unknown option is not repeated', async t => {
  for (const secret of [hexadecimal, base64, "it's\nsecret"])
    t.equal(await refusalOf('start', `--peer-secret=${secret}`), "2 stretto: unknown option '--peer-secret=...'\n")
})

t.test('a placeholder that nothing has expanded is no peer secret', async t => {
  const name = 'PEER_SECRET_OF_THE_SHOP'
  const commands = ['$(openssl rand -hex 32)', '`openssl rand -hex 32`']
  for (const text of [`$${name}`, `\${${name}}`, `$(${name})`, `{{ ${name} }}`, `%${name}%`, ...commands])
    t.throws(() => readSecretValue('the secret', text), { message: /^the secret is an unexpanded placeholder/ }, text)
  for (const text of ['$k3Jx9(Qw7{Lp2}Zr8%Tb', hexadecimal, base64])
    t.equal(Buffer.from(readSecretValue('the secret', text)).toString(), text)
})

t.test('a client that is logged does not show its login', async t => {
  for (const login of [{ token: hexadecimal }, { user: 'ada', password: hexadecimal }]) {
    const db = connect(['127.0.0.1:1'], login)
    const text = inspect(db, { depth: null })
    await db.close()
    t.notOk(text.includes(hexadecimal))
  }
})

t.test('a backup key in UTF-16 is to be saved again, and not to be replaced', async t => {
  const file = join(t.testdir({}), 'key')
  const bytes = Buffer.from(`\ufeff${hexadecimal}\r\n`, 'utf16le')
  for (const content of [bytes, Buffer.from(bytes).swap16()]) {
    writeFileSync(file, content, { mode: 0o600 })
    t.throws(() => readBackupKeyFile(file), { message: /is in UTF-16: save it as UTF-8$/ })
  }
})
