// A state with an instance of an unlisted class shows early, and costs neither data nor service.
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { type JsonMachineOptions, jsonClient, jsonMachine, startNode } from '../../lib/embedded/embed.ts'
import { until } from '../helpers/time/awaited.ts'

class Seat {
  readonly row: number
  constructor(row: number) {
    this.row = row
  }
  get label(): string {
    return `row ${this.row}`
  }
}

class Theatre {
  seats = new Map<string, Seat>()
  apply({ guest, row }: { guest: string; row: number }): void {
    this.seats.set(guest, new Seat(row))
  }
  query(): string[] {
    return [...this.seats.values()].map(({ label }) => label)
  }
}

/** Saves plain objects and rebuilds its instances, so it loads a state that it cannot save. */
class RebuildingTheatre extends Theatre {
  save(): unknown {
    return this.seats
  }
  load(seats: Map<string, Seat>): void {
    this.seats = new Map([...seats].map(([guest, { row }]) => [guest, new Seat(row)]))
  }
}

async function start(t: Test, dataDir: string, theatre: Theatre, options?: JsonMachineOptions) {
  const warnings: string[] = []
  const log = { info() {}, warn: (_: object, text: string) => void warnings.push(text), error() {} }
  const node = await startNode({
    listen: '127.0.0.1:0',
    ballast: '0',
    dataDir,
    log,
    machine: jsonMachine(theatre, options)
  })
  t.teardown(() => node.stop())
  return { node, warnings, client: jsonClient<Theatre>(node) }
}

const fault = /`state(\.seats)?\[…\]` is an instance of Seat: list it in `classes`/

t.test('the stop reports it without the key, and the log keeps the commands until the class is listed', async t => {
  const dataDir = join(t.testdir(), 'n1')
  const first = await start(t, dataDir, new Theatre())
  await first.client.propose({ guest: 'secret', row: 1 })
  await first.node.stop()
  t.match(first.warnings.join(), fault)
  t.notMatch(first.warnings.join(), /secret/)

  for (const row of [2, 3]) {
    const { node, client, warnings } = await start(t, dataDir, new Theatre(), { classes: { Seat } })
    await client.propose({ guest: `guest ${row}`, row })
    t.strictSame(await client.query(undefined), ['row 1', 'row 2', 'row 3'].slice(0, row))
    await node.stop()
    t.strictSame(warnings, [])
  }
  await t.rejects(start(t, dataDir, new Theatre()), /need the entry `Seat` in `classes`/)
})

t.test('an idle node reports a loaded state that it cannot save, which stops `stretto wait-ready`', async t => {
  const dataDir = join(t.testdir(), 'n1')
  const flattening = Object.assign(new RebuildingTheatre(), {
    save(this: Theatre) {
      return new Map([...this.seats].map(([guest, { row }]) => [guest, { row }]))
    }
  })
  const first = await start(t, dataDir, flattening)
  await first.client.propose({ guest: 'ann', row: 1 })
  await first.node.stop()

  const { node, client } = await start(t, dataDir, new RebuildingTheatre())
  await until('the save has failed', () => node.status().failedSave != null)
  t.match(node.status().failedSave, fault)
  t.strictSame(await client.query(undefined), ['row 1'])
})
