// Text of clients reaches a terminal, the log and errors without control characters, marks of direction and passwords.
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { t } from 'tap'
import { formatText } from '../../bin/support/output/print.ts'
import { connect } from '../../lib/client/client.ts'
import { visibleText } from '../../lib/console/elements/format.ts'
import { editText } from '../../lib/console/keys/edited-text.ts'
import { openLogger } from '../../lib/server/logger.ts'

const foreign = '\u001b[31mX\nfatal: forged\u009b31m\u202e\u200f\u2028'

t.test('what controls a terminal or turns words around is escaped', t => {
  t.equal(formatText(foreign), String.raw`\u001b[31mX\nfatal: forged\u009b31m\u202e\u200f\u2028`)
  t.equal(visibleText('a\u202e\n\tb'), '\\u202e'.replace(/^/, 'a') + '\n\tb', 'the console keeps line breaks')
  t.end()
})

t.test('a line of the log keeps its values, and escapes what a terminal would obey', async t => {
  const file = join(t.testdir({}), 'log')
  const { logger, close } = await openLogger({ level: 'info', readable: false, file })
  logger.info({ client: foreign }, foreign)
  await close()
  const line = readFileSync(file, 'utf8')
  t.match(line, /^[\x20-\x7e]+\n$/)
  t.match(JSON.parse(line), { client: foreign, msg: foreign })
})

t.test('an endpoint with a password is refused without it', t => {
  for (const endpoint of ['ws://ada:SECRET@127.0.0.1:1', 'redis://:SECRET@127.0.0.1:1']) {
    try {
      connect([endpoint])
      t.fail('accepted')
    } catch (error) {
      const { message, stack = '' } = error as Error
      t.match(message, /^invalid endpoint with a login; write host:port/)
      t.notMatch(message + stack, /SECRET/)
    }
  }
  t.end()
})

t.test('an edit keeps the line ends around it', t => {
  const table = 'name,note\r\n"a","first\nsecond"\r\n'
  const { shown, toStored } = editText(table)
  const area = shown.replaceAll('\r\n', '\n')
  t.equal(toStored(`X${area}`), `X${table}`)
  t.equal(toStored(area.replace('first', '1st')), table.replace('first', '1st'))
  t.equal(toStored(`${area}b,c\n`), `${table}b,c\r\n`)
  t.equal(toStored(area), table)
  t.end()
})

t.test('a CA or key that cannot be read is named as the cause', t => {
  const certificate = '-----BEGIN CERTIFICATE-----\n  AAAA\n-----END CERTIFICATE-----\n'
  const refusal = { code: 'BAD_REQUEST', message: /^tls\.ca contains a damaged or incomplete certificate/ }
  t.throws(() => connect(['127.0.0.1:1'], { tls: { ca: certificate } }), refusal)
  const key = certificate.replaceAll('CERTIFICATE', 'PRIVATE KEY')
  const other = { message: 'tls.ca contains no certificate in PEM format, but a private key' }
  t.throws(() => connect(['127.0.0.1:1'], { tls: { ca: key } }), other)
  t.end()
})
