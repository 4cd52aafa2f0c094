// The text of a value in the console: an edit changes nothing else of the value.
import { t } from 'tap'
import { textOrNull } from '../../../lib/console/elements/format.ts'
import { editText, isJson, prettyText } from '../../../lib/console/keys/edited-text.ts'

const inTextArea = (text: string): string => text.replaceAll(/\r\n?/g, '\n')

t.test('JSON is shown with line breaks', async t => {
  t.equal(
    prettyText('{"a": [1, 2.5],\n"b c":"d  \\" e"}'),
    '{\n  "a": [\n    1,\n    2.5\n  ],\n  "b c": "d  \\" e"\n}'
  )
})

t.test('a text that formatting would alter is shown as it is', async t => {
  const texts = [
    'plain',
    '{"id":12345678901234567890}',
    '{"price":1.10}',
    '{"a":1,"a":2}',
    '{"b":1,"7":2}',
    '"\\u00e9"'
  ]
  for (const text of texts) {
    t.equal(prettyText(text), text)
    t.equal(editText(text).shown, text)
  }
})

t.test('JSON in one line is edited with line breaks, and stored in its form', async t => {
  const forms = [
    [
      '{"on":true,"size":[21,2],"text":"a: b, { c }","no":{}}',
      '{"on":false,"size":[21,2],"text":"a: b, { c }","no":{}}'
    ],
    ['{"on": true, "size": [21, 2], "no": {}}\n', '{"on": false, "size": [21, 2], "no": {}}\n'],
    ['{ "on": true, "in": { "size": 21 }, "no": {} }', '{ "on": false, "in": { "size": 21 }, "no": {} }'],
    ['[true,"\\\\\\" "]\r\n', '[false,"\\\\\\" "]\r\n']
  ] as const
  for (const [stored, changed] of forms) {
    const { shown, toStored } = editText(stored)
    t.match(shown, /^[{[]\n {2}/, stored)
    t.equal(toStored(inTextArea(shown)), stored)
    t.equal(toStored(inTextArea(shown).replace('true', 'false')), changed)
  }
  const long = 123_456_789_012_345_678n
  t.equal(editText('{"id":1}').toStored(`{\n  "id": ${long}\n}`), `{"id":${long}}`, 'an edit keeps all digits')
})

t.test('JSON with line breaks of its own, and any other text, is edited as it is', async t => {
  for (const stored of ['{\n    "on": true\n}\n', '{"a":1 ,"on":true}', 'on: true\n', 'true']) {
    const { shown, toStored } = editText(stored)
    t.equal(shown, stored)
    t.equal(toStored(shown.replace('true', 'false')), stored.replace('true', 'false'))
  }
  t.equal(editText('{"a":1}').toStored('{\n"a":'), '{\n"a":', 'an edit that is no JSON')
  t.same(['{"a":1}', '[]', 'a', '21', ''].map(isJson), [true, true, false, false, false])
})

t.test('the editor shows a final line end, and stores one only if the edit has it', async t => {
  for (const end of ['\n', '\r\n']) {
    for (const stored of ['5', 'true', 'null', '"a"', '{"a":1}', '[]']) {
      const { shown, toStored } = editText(stored + end)
      t.ok(shown.endsWith(end))
      t.equal(toStored(inTextArea(shown)), stored + end)
      for (const edited of ['hello', '6', '{"b":2}', '']) {
        t.equal(toStored(edited), edited)
        t.equal(toStored(`${edited}\n`), edited + end)
      }
    }
  }
})

t.test('a text keeps its byte order mark', async t => {
  const bytes = new TextEncoder().encode('\ufeff{"a":1}')
  t.same(new TextEncoder().encode(editText(textOrNull(bytes)!).shown), bytes)
})

t.test('an edited text keeps the line ends of Windows', async t => {
  t.equal(editText('a\r\nb\r\n').toStored('a\nc\n'), 'a\r\nc\r\n')
  t.equal(editText('a\nb\n').toStored('a\nc\n'), 'a\nc\n')
})

t.test('each line that an edit leaves alone keeps its own end', async t => {
  t.equal(editText('a\rb\nline3').toStored('a\nb\nline4'), 'a\rb\nline4')
  t.equal(editText('a\rb\rc').toStored('a\nB\nc\nd'), 'a\rB\rc\rd')
  const { toStored } = editText('a\r\nb\nc\rd\ne\r\n')
  t.equal(toStored('A\nnew\nb\nc\nd\nE\n'), 'A\r\nnew\nb\nc\rd\nE\r\n')
  t.equal(toStored('b\nc\ne\n'), 'b\nc\re\r\n')
})
