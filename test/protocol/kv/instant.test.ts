// The frozen grammar of dates. A change of any expected value here would make replicas differ.
import assert from 'node:assert/strict'
import fc from 'fast-check'
import t from 'tap'
import { isUnsortableTime, parseInstant } from '../../../lib/protocol/kv/indexes/instant.ts'

void t.test('every date of JavaScript is read back, in any zone', async t => {
  const dates = fc.oneof(
    fc.date({ noInvalidDate: true }),
    fc.integer().map(seconds => new Date(seconds * 7_001))
  )
  const property = fc.property(dates, fc.integer({ min: -1_439, max: 1_439 }), (date, minutes) => {
    assert.equal(parseInstant(date.toISOString()), date.getTime())
    const zone = (minutes < 0 ? '-' : '+') + new Date(Math.abs(minutes) * 60_000).toISOString().slice(11, 16)
    const text = date.toISOString().replace('Z', zone)
    assert.equal(parseInstant(text) ?? Number.NaN, Date.parse(text))
  })
  t.doesNotThrow(() => fc.assert(property, { numRuns: 2_000 }))
})

void t.test('the forms of RFC 3339 and PostgreSQL have their instants', async t => {
  const instants = {
    '2024-02-29': '2024-02-29T00:00:00.000Z',
    '2000-02-29t23:59z': '2000-02-29T23:59:00.000Z',
    '0001-12-31 10:00:00+05': '0001-12-31T05:00:00.000Z',
    '2030-01-01 00:00:00.5+0530': '2029-12-31T18:30:00.500Z',
    '1880-01-01 00:00:00-04:56:02': '1880-01-01T04:56:02.000Z',
    '1969-12-31T23:59:59.999999-00:00': '1969-12-31T23:59:59.999Z',
    '2016-12-31T23:59:60Z': '2017-01-01T00:00:00.000Z',
    '+275760-09-13T00:00:00Z': '+275760-09-13T00:00:00.000Z'
  }
  for (const [text, instant] of Object.entries(instants)) t.equal(parseInstant(text), Date.parse(instant), text)
})

void t.test('any other text is no date', async t => {
  const days = ['', '2030', '2030-01', '2030-1-1', '2030-13-01', '2030-01-00', '2030-12-32', '1900-02-29', '2030-04-31']
  const others = [
    '-000000-01-01',
    '+275760-09-14',
    ' 2030-01-01',
    '2030-01-01\n',
    '2030-01-01Z',
    'infinity',
    'May 1, 2030'
  ]
  const times = [
    '10:00:00',
    '24:00:00Z',
    '10:60Z',
    '10:00:61Z',
    '10:00:00.Z',
    '10Z',
    '10:00+24',
    '10:00+5',
    '10:00+05:60'
  ]
  const texts = [...days, ...others, ...times.map(time => `2030-01-01T${time}`)]
  t.strictSame(
    texts.filter(text => parseInstant(text) !== null),
    []
  )
})

void t.test('only days and the usual texts of `toISOString` sort as their instants do', async t => {
  const unsortable = ['2030-01-01T10:00:00Z', '2030-01-01 10:00:00.000Z', '+010000-01-01T10:00:00.000Z']
  t.strictSame(['2030-01-01', '2030-01-01T10:00:00.000Z', 'soon', ...unsortable].filter(isUnsortableTime), unsortable)
})
