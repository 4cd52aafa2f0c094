// The log of a node as `stretto cluster` prints it.
import { t } from 'tap'
import { readableLine } from '../../bin/support/output/log-line.ts'
import { logOrDefault } from '../../lib/embedded/default-log.ts'

t.test('the readable form of a log line', async t => {
  const line = JSON.stringify({ level: 'info', time: '2026-01-02T03:04:05.678Z', event: 'ready', msg: 'n1 serves' })
  process.env['TZ'] = 'Asia/Kolkata'
  t.equal(readableLine(line), '08:34:05 n1 serves', 'in local time')
  t.equal(readableLine('{"level":"warn","event":"x"}'), 'warn: x')
  t.equal(readableLine('{"level":"error","msg":"x"}'), 'error: x')
  for (const text of ['no JSON', '[1]', 'null', '{"level":3}', '{"level":"constructor","msg":"\u0007"}']) {
    t.notOk(readableLine(text).includes('\u0007') || readableLine(text).includes('undefined'), text)
  }
  t.equal(readableLine('no JSON\u001b'), 'no JSON\\u001b')
})

t.test('each log for people prints a stack as lines, and escapes all other text', async t => {
  const frames = '\n    at mail (shop.js:1:2)\n    at run (shop.js:3:4)'
  const text = `invalid a\u001b[31m\nstartNode: forged\n    at x\r\nforged${frames}`
  const shown = `invalid a\\u001b[31m\\nstartNode: forged\n    at x\\r\\nforged${frames}`
  t.equal(readableLine(JSON.stringify({ level: 'info', msg: text })), shown)
  const [written, warned] = [t.capture(process.stderr, 'write', () => true), t.capture(console, 'warn', () => {})]
  for (const log of [undefined, console]) logOrDefault('startNode', log).warn({ event: 'machine' }, text)
  t.equal(written.args()[0]![0], `startNode: ${shown}\n`)
  t.strictSame(warned.args(), [[shown]])
})
