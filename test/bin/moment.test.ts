// `--at` reads times as programs write them, and refuses what could mean another moment.
import fc from 'fast-check'
import { t } from 'tap'
import { readMoment } from '../../bin/support/options/moment.ts'
import { UsageError } from '../../lib/base/errors/usage-error.ts'

const zoneBefore = process.env['TZ']
t.before(() => {
  process.env['TZ'] = 'America/New_York'
})
t.teardown(() => {
  if (zoneBefore === undefined) delete process.env['TZ']
  else process.env['TZ'] = zoneBefore
})

t.test('one moment in many spellings', async t => {
  const time = Date.UTC(2026, 11, 23, 15, 15, 7)
  for (const text of [
    '2026-12-23T15:15:07Z',
    '2026-12-23T10:15:07',
    '2026-12-23 15:15:07+00',
    '2026-12-23 20:45:07.000000+05:30',
    '2026-12-23 15:15:07 (UTC)',
    '2026-12-23 16:15:07 (UTC+01:00)',
    '2026-12-23 15:15:07,000 UTC',
    '2026-12-23 16:15:07 +0100 CET',
    '2026/12/23 10:15:07',
    'Wed Dec 23 2026 10:15:07 GMT-0500 (Nordamerikanische Ostküsten-Normalzeit)',
    'Thu Dec 24 2026 00:15:07 GMT+0900 (日本標準時)',
    'Wed Dec 23 2026 18:15:07 GMT+0300 (GMT+03:00)',
    'Wed 2026-12-23 10:15:07 EST',
    'Wed Dec 23 15:15:07 UTC 2026',
    'Wed Dec 23 10:15:07 EST 2026',
    'Wed Dec 23 03:15:07 PM UTC 2026',
    'Wed 23 Dec 2026 10:15:07 AM EST',
    'Wed 23 Dec 15:15:07 GMT 2026',
    'Wed Dec 23 16:15:07 2026 +0100',
    'Wed, 23 Dec 2026 15:15:07 GMT',
    'Wed Dec 23 2026 16:15:07 GMT+0100 (Central European Standard Time)',
    '23/Dec/2026:07:15:07 -0800',
    `@${time / 1_000}`
  ])
    t.strictSame(readMoment(text), { time }, text)
  t.strictSame(readMoment('2026-12-23'), { time: Date.UTC(2026, 11, 23, 5) })
  t.strictSame(readMoment('2026-11-01 01:30 EDT'), { time: Date.UTC(2026, 10, 1, 5, 30) })
  t.strictSame(readMoment('4711'), { revision: 4711 })
})

t.test('what could mean another moment is refused', async t => {
  for (const [text, message] of [
    ['2026-11-31T10:15', /not a valid date/],
    ['2026-12-23T24:00', /not a valid date/],
    ['0099-12-23', /not a valid date/],
    ['Thu Dec 23 15:15:07 UTC 2026', /not a valid date/],
    ['2026-12-23 13:15 PM', /not a valid date/],
    ['2026-12-23 10:15 IST', /time zone/],
    ['2026-07-23 10:15 EST', /time zone/],
    ['2026-12-23 10:15+25', /time zone/],
    ['2026-12-23 10:15Z yesterday', /time zone/],
    ['2026-03-08 02:30', /was skipped/],
    ['2026-11-01 01:30', /occurred twice/],
    ['12/11/2026 10:15', /neither a time nor a revision/],
    ['Dec 23 10:15:07', /neither a time nor a revision/],
    ['9'.repeat(17), /neither a time nor a revision/],
    ['', /neither a time nor a revision/]
  ] as const)
    t.throws(() => readMoment(text), { name: 'UsageError', message }, text)
})

t.test('every date that JavaScript prints is read back, and no text crashes the reader', async t => {
  const dates = fc.date({ min: new Date('1990-01-01Z'), max: new Date('2100-01-01Z'), noInvalidDate: true })
  fc.assert(
    fc.property(dates, date => {
      const second = date.getTime() - date.getMilliseconds()
      const isExact = readMoment(date.toISOString()).time === date.getTime()
      return isExact && [date.toString(), date.toUTCString()].every(text => readMoment(text).time === second)
    })
  )
  fc.assert(
    fc.property(dates, fc.nat(30), fc.string({ maxLength: 3 }), (date, at, insert) => {
      const text = date.toISOString()
      try {
        const { time, revision } = readMoment(text.slice(0, at) + insert + text.slice(at + 1))
        return Number.isSafeInteger(time ?? revision)
      } catch (error) {
        return error instanceof UsageError
      }
    })
  )
  t.pass()
})
