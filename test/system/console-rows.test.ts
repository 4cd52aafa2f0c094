// In a real browser, a support person finds a row of a defined machine, sees who has changed it, and corrects it.
import { deepStrictEqual } from 'node:assert'
import { join } from 'node:path'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { startNode } from '../../lib/embedded/embed.ts'
import { cancelTasks } from '../../lib/machine/administration.ts'
import type { RowKey } from '../../lib/machine/definition.ts'
import { defineMachine, effect, inMemory, machineClient, table, timer } from '../../lib/machine/machine.ts'
import { chromiumFile, OpenedPage } from '../helpers/client/chromium.ts'
import { until } from '../helpers/time/awaited.ts'

const skip = chromiumFile === null ? 'no Chromium here' : false
const date = new Date('2030-01-31T12:00:00Z')
const mailError = `${'the relay has answered at length, '.repeat(12)}and the mailbox is full`

function shopOn(id: string) {
  const add = (): void => {
    if (id === 'n2') throw new Error('a bug of this release')
  }
  const indexes = { all: inMemory({ create: () => new Set(), entry: () => 1, add, remove() {} }) }
  return defineMachine({
    history: '7d',
    state: {
      orders: table<object, RowKey>(),
      notes: table<object>().indexed({ indexes }),
      reminder: timer(),
      mail: effect<string>()
    },
    commands: {
      set({ state }, rows: [RowKey, object][]) {
        for (const [key, value] of rows) state.orders.set(key, value)
      },
      remind({ state }, key: string) {
        state.orders.set(key, { isReminded: true })
        state.reminder.after(key, '1h')
      },
      notify({ state }) {
        state.notes.set('first', {})
        for (const text of ['paid', 'shipped']) state.mail(text, { orderingKey: 'customer-81' })
      }
    },
    queries: { get: ({ state }, key: RowKey) => state.orders.get(key) },
    timers: { reminder() {} }
  })
}

t.test('the rows of a machine with a history', { skip }, async t => {
  const cluster = Object.fromEntries((await freePorts(2)).map((port, at) => [`n${at + 1}`, `127.0.0.1:${port}`]))
  const log = { debug() {}, info() {}, warn() {}, error() {} }
  const directory = t.testdir({})
  const effects = { mail: () => Promise.reject(new Error(mailError, { cause: 'code 552' })) }
  const nodes = await Promise.all(
    Object.keys(cluster).map(id =>
      startNode({ id, cluster, dataDir: join(directory, id), ballast: '0', log, machine: shopOn(id), effects })
    )
  )
  t.teardown(() => Promise.all(nodes.map(node => node.stop())))
  const { call, query, history } = machineClient<ReturnType<typeof shopOn>>(nodes[0]!)
  await history('orders', 0).since()
  const page = await OpenedPage.open(t, chromiumFile!, `http://${cluster['n1']}/#/machine`, ['--window-size=1280,800'])
  const textsOf = async (selector: string): Promise<string[]> =>
    (await page.evaluate(`[...document.querySelectorAll('${selector}')].map(each => each.textContent)`)) as string[]
  const open = (terms: Record<string, string>): Promise<unknown> =>
    page.evaluate(
      `location.hash = '#/machine?${new URLSearchParams({ kind: 'table', name: 'orders', ...terms }).toString()}'`
    )
  const editorText = async (): Promise<string> =>
    String(await page.evaluate("document.querySelector('textarea')?.value"))
  const editorShows = (text: string) => until(`${text} in the editor`, async () => (await editorText()).includes(text))
  const edit = async (old: string, next: string): Promise<void> => {
    await editorShows(old)
    await page.fill('textarea', (await editorText()).replace(old, next))
  }
  /** Clicks on a button, and returns the questions after the page has shown the outcome. */
  const agree = async (button: string, outcome: string): Promise<unknown> => {
    await page.answer(true)
    await page.click(button)
    await page.shows(outcome)
    return await page.evaluate('questions')
  }
  const openRun = async (text: string): Promise<void> => {
    await page.shows(text)
    await page.click((await textsOf('li a')).find(each => each.includes(text))!)
  }
  const noRule = 'No rule runs, so no timer or effect is set or cancelled.'
  const order = {
    status: 'open',
    total: 12n,
    at: date,
    tags: new Set(['gift']),
    scan: Uint8Array.of(255),
    parts: [undefined],
    note: undefined
  }
  await page.shows('orders\ttable')

  await t.test('the filter finds a key in each spelling, and refuses broken JSON', async t => {
    const numbered = Array.from({ length: 21 }, (_, at) => [[7, at], `7-${10 + at}`]).flat()
    await call.set([1001, '1001', date, ['log', date], '[::1]:443', '{"id":7}', ...numbered].map(key => [key, {}]))
    const found = async (text: string, outcome = 'The filter selects'): Promise<string[]> => {
      await page.evaluate("location.hash = '#/machine'")
      await page.click('orders')
      await page.fill('[name=prefix]', text)
      await page.click('Filter')
      await page.shows(outcome)
      return await textsOf('td button')
    }
    t.strictSame(await found('1001'), ['1001', '"1001"'])
    for (const text of [date.toJSON(), '2030-01-31T13:00+01:00', JSON.stringify(date), `{"$date":"${date.toJSON()}"}`])
      t.strictSame(await found(text), [date.toJSON()], text)
    t.strictSame(await found(`["log", ${date.toJSON()}]`), [`["log", ${date.toJSON()}]`])
    await found('["log", ', 'is not valid JSON')
    t.notMatch(await page.text(), /There are none/)
    await found('[true]', 'a key must be')
    t.strictSame(await found('[::1'), ['"[::1]:443"'], 'a string key may begin like JSON')
    t.strictSame(await found('{"id":7}'), [JSON.stringify('{"id":7}')])

    const keys = await found('7')
    for (const next of ['"7-10"', '"7-30"']) {
      await page.click('Next page')
      await page.shows(next)
      keys.push(...(await textsOf('td button')))
    }
    t.strictSame([keys.length, new Set(keys).size], [42, 42], 'the pages have the rows of both meanings once')
  })

  await t.test('an open row follows its changes, and its history leads to the other rows of a run', async t => {
    await call.set([['Zoë', order]], { caller: { user: 'u81' } })
    await open({ prefix: 'Zo' })
    await page.click('"Zoë"')
    await page.shows('command set, for user=u81')
    await call.set(
      [
        ['Zoë', { ...order, status: 'paid' }],
        ['till', { sum: 12 }]
      ],
      { caller: { user: '<b>u7</b>' } }
    )
    await editorShows('"paid"')
    await page.shows('for user=<b>u7</b>, with other rows')
    t.match(await textsOf('li'), [/\d:\d\d.*changedstatus: "open" → "paid"$/, /created.*total: \(none\) → 12n/s])
    await openRun('u7')
    await page.shows('Take this run back')
    t.strictSame((await textsOf('li a')).toSorted(), ['orders "Zoë"', 'orders "till"'])
  })

  await t.test('a run is taken back whole, once, and only while its rows are as it has left them', async t => {
    await call.set([['till', { sum: 13 }]])
    await agree('Take this run back', 'because the row orders "till" has changed')
    t.match(await query.get('Zoë'), { status: 'paid' })
    await call.set([['till', { sum: 12 }]])
    const [question] = (await agree('Take this run back', 'Take back set: done.')) as string[]
    for (const part of [noRule, '"Zoë" is changed:\n    status: "paid" → "open"', '"till" is deleted:'])
      t.match(question, part)
    t.strictSame([await query.get('Zoë'), await query.get('till')], [order, undefined])

    await call.set([
      ['Zoë', { ...order, status: 'paid' }],
      ['till', { sum: 12 }]
    ])
    t.strictSame(await agree('Take this run back', 'an undo has already taken this run back'), [])
  })

  await t.test('an edit keeps the values that JSON lacks, and is refused after another change', async t => {
    await page.click('orders "Zoë"')
    await edit('"paid"', '"sent')
    t.strictSame(await agree('Save', 'the value is not valid JSON'), [])
    await edit('"sent', '"sent"')
    await page.answer(false)
    await page.click('Save')
    await page.click('Cluster')
    await until('two questions', async () => (await page.evaluate('questions.length')) === 2)
    t.equal(await page.evaluate('questions[1]'), 'Discard your unsaved edit of orders "Zoë"?')
    t.match(await query.get('Zoë'), { status: 'paid' })
    t.strictSame(await agree('Save', 'Save orders "Zoë": done.'), [
      `Save this row? ${noRule}\norders "Zoë" is changed:\n    status: "paid" → "sent"`
    ])
    const saved = await query.get('Zoë')
    t.doesNotThrow(() => deepStrictEqual(saved, { ...order, status: 'sent' }))
    await page.shows('correction correct, for via=console')

    await editorShows('"sent"')
    await edit('"sent"', '"lost"')
    await call.set([['Zoë', { status: 'returned' }]])
    await page.shows('has changed since you started editing')
    await agree('Save', 'because the row orders "Zoë" has changed')
    t.strictSame(await query.get('Zoë'), { status: 'returned' })
    await page.click('Discard')
  })

  await t.test('a row is deleted only as it is shown, and its history stays within reach', async t => {
    await editorShows('"returned"')
    // The correction waits in the page, as it does while its question is open.
    await page.evaluate(`
      sendNow = WebSocket.prototype.send
      held = []
      confirm = () => (WebSocket.prototype.send = function (data) { held.push(sendNow.bind(this, data.slice(0))) })`)
    await page.click('Dismiss')
    await page.click('Delete')
    await call.set([['Zoë', { status: 'unseen' }]])
    await page.evaluate('WebSocket.prototype.send = sendNow; held.forEach(send => send())')
    await page.shows('Delete orders "Zoë": Nothing was done')
    await editorShows('"unseen"')
    t.match(await agree('Delete', 'does not exist'), [/is deleted:\n {4}status: "unseen" → \(none\)$/])
    await open({ prefix: 'Zoë' })
    await page.shows('There are none.')
    await page.click('"Zoë"')
    await page.shows('status: "unseen" → (none)')
  })

  await t.test('the question says that the timers of a run stay', async t => {
    await call.remind('late')
    await open({ key: '"late"' })
    await openRun('command remind')
    t.match(await agree('Take this run back', 'Take back remind: done.'), [
      /also changed timers or effects, which stay/
    ])
  })

  await t.test('a long history shows its newest runs', async t => {
    await Promise.all(Array.from({ length: 300 }, (_, count) => call.set([['busy', { count }]])))
    await open({ key: '"busy"' })
    await page.shows('Only the last 100 changes')
    const lines = await textsOf('li pre')
    t.strictSame([lines.length, lines[0]], [100, 'count: 298 → 299'])
  })

  await t.test('the view shows the index of each member, ordering keys, whole errors, and ids in one line', async t => {
    await call.notify()
    await page.click('Machine')
    await page.shows('failed on n2')
    await page.shows('ready on n1')
    await page.click('mail')
    await page.shows(`${mailError}; caused by code 552`)
    t.match(await textsOf('tbody tr'), [/customer-81.*"paid"/, /customer-81.*after the earlier effects.*"shipped"/])
    t.ok(Number(await page.evaluate("document.querySelector('td button').offsetHeight")) < 30)
    t.equal(await page.evaluate("(list => list.scrollWidth - list.clientWidth)(document.querySelector('.wide'))"), 0)

    await page.click((await textsOf('td button'))[0]!)
    const failures = async () => (await textsOf('dialog p')).find(text => text.startsWith('Failures')) ?? false
    const first = await until('the open effect', failures)
    await until('its next failure', async () => (await failures()) !== first)
  })

  await t.test('an open task stays open when it leaves the page', async t => {
    await call.remind('next')
    await open({ kind: 'timer', name: 'reminder' })
    await page.click('"late"')
    await page.shows('Close')
    await cancelTasks(nodes[0]!, { kind: 'timer', name: 'reminder', keys: ['late'] })
    await until('the list without it', async () => (await textsOf('td button')).length === 1)
    t.strictSame(await textsOf('dialog[open] h2'), ['"late"'])
  })
})
