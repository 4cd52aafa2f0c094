// JSON that people write: a repeated name is refused, and the error of any other slip names the cause.
import { t } from 'tap'
import { parseJson } from '../../lib/base/text/json.ts'

t.test('an error names what JSON does not have, and its line', async t => {
  const cases = {
    '{"a":1,}': 'a comma follows the last item: remove it',
    '[\n  {"a": "x, }"},\n  {"a": 2},\n]\n': 'a comma follows the last item: remove it (line 3)',
    '// exported\n{"a": "http://x"}': 'JSON has no comments: remove this one (line 1)',
    '{\n  "a": "\\"#", # why\n  "b": 1\n}': 'JSON has no comments: remove this one (line 2)',
    "{'a': 1}": 'texts and names need straight quotation marks: "..."',
    '{“a”: 1}': 'texts and names need straight quotation marks: "..."',
    '```json\n{}\n```': 'remove the lines with ``` (line 1)',
    '{"a":1,"a":2}': '"a" occurs twice in one object: keep one of them'
  }
  for (const [text, message] of Object.entries(cases)) t.throws(() => parseJson(text), { name: 'SyntaxError', message })
})

t.test('any other error has the line in place of a position', async t => {
  t.throws(() => parseJson('{\n  "a": 1\n  "b": 2\n}'), { name: 'SyntaxError', message: /^Expected .+ \(line 3\)$/ })
  t.throws(() => parseJson('{"a'), { name: 'SyntaxError', message: /^Unterminated string in JSON$/ })
  t.same(parseJson('{"a":"//, ]","b":["\u2018"]}'), { a: '//, ]', b: ['\u2018'] })
})
