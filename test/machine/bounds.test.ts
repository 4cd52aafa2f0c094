// A selection of rows is refused if the type of its prefix or of a bound would make it return other rows than intended.
import { t } from 'tap'
import type { RowKey, RowSelection } from '../../lib/machine/definition.ts'
import { defineMachine, table } from '../../lib/machine/machine.ts'
import { ManualLeader } from '../helpers/machine/manual-leader.ts'

type Selection = RowSelection<RowKey>

const machine = defineMachine({
  state: { rows: table<number, RowKey>() },
  commands: { fill: ({ state }, keys: RowKey[]) => keys.forEach((key, at) => state.rows.set(key, at)) },
  queries: {
    list: ({ state }, selection: Selection) => state.rows.list(selection).map(({ value }) => value),
    page: ({ state }, selection: Selection) => state.rows.page({ ...selection, limit: 9 })
  }
})

function select(keys: RowKey[], selection: Selection, query = 'list'): unknown {
  const leader = new ManualLeader(machine)
  leader.call('fill', keys)
  return leader.query(query, selection)
}

const dated = [1, 2, 3].map(ms => ['7', new Date(ms)])
const numbered = [1, 2, 3].map(number => ['7', number])

t.test('a string is no prefix of tuples', async t => {
  for (const query of ['list', 'page'])
    t.throws(
      () => select(numbered, { prefix: '7' }, query),
      /the keys of rows are tuples, so a prefix must be an array/
    )
  t.strictSame(
    select(
      [
        ['7', 1],
        ['70', 1]
      ],
      { prefix: ['7'] }
    ),
    [0]
  )
  t.strictSame(select(['7', '70', '8'], { prefix: '7' }), [0, 1])
})

t.test('a bound must not have a date or a number in another form', async t => {
  const cases: [RowKey[], RowKey, RegExp][] = [
    [dated, ['7', new Date(2).toJSON()], /a bound has a string where the keys of rows have a date/],
    [dated, ['7', String(new Date(2))], /a string where .* a date/],
    [dated, ['7', new Date(2).toUTCString()], /a string where .* a date/],
    [dated, ['7', 2], /a number where .* a date/],
    [numbered, ['7', '-2'], /a string where .* a number/],
    [numbered, ['7', new Date(2)], /a date where .* a number/],
    [[1, 2, 3], '2', /a string where .* a number/],
    [[[1, 'a']], ['1', 'a'], /a string where .* a number/]
  ]
  for (const [keys, bound, message] of cases) {
    for (const name of ['from', 'to', 'after']) t.throws(() => select(keys, { [name]: bound }), message)
    t.throws(() => select(keys, { from: bound }, 'page'), message)
  }
})

t.test('other bounds are accepted, also in a table with keys of several types', async t => {
  const cases: [RowKey[], Selection, number[]][] = [
    [dated, { after: ['7', new Date(2)] }, [2]],
    [dated, { from: ['7', 0] }, [0, 1, 2]],
    [dated, { after: ['7', -Infinity] }, [0, 1, 2]],
    [dated, { from: ['6', '1'] }, [0, 1, 2]],
    [numbered, { from: ['7', ''], to: ['7', 3] }, [0, 1]],
    [['2027-01', '2027-02'], { after: '2027-01' }, [1]],
    [['1', '3', 2, new Date(0)], { after: '2' }, [1, 2, 3]],
    [['1', 2, new Date(0)], { from: 0 }, [1, 2]],
    [['settings'], { from: 0 }, []],
    [[], { prefix: 'a', from: '1' }, []]
  ]
  for (const [keys, selection, expected] of cases) t.strictSame(select(keys, selection), expected)
})

t.test('a selection that finds a row with the types of its bounds scans only once', async t => {
  const leader = new ManualLeader(machine)
  leader.call('fill', dated)
  const { rows } = leader.state
  const scan = t.capture(rows, 'scan', rows.scan)
  for (const query of ['list', 'page']) leader.query(query, { from: dated[1], to: ['7', new Date(9)] })
  t.equal(scan.calls.length, 2)
})
