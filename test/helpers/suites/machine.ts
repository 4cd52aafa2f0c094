// The test suite for every `StateMachine`.
import type { Test } from 'tap'
import { logOrigin } from '../../../lib/raft/types.ts'
import type { Outcomes } from '../../../lib/state/state-machine.ts'
import { Driver, type MachineRig } from './machine-driver.ts'
import { type SuiteTest, snapshotSuite } from './snapshots.ts'

function text(bytes: Uint8Array | null): string | null {
  return bytes === null ? null : new TextDecoder().decode(bytes)
}

/** Outcomes as plain data. */
function plain(outcomes: readonly Outcomes[]): unknown {
  return outcomes.map(({ revision, each }) => ({
    revision,
    each: each?.map(one => one && { ...one, answer: one.answer && [...one.answer] }) ?? null
  }))
}

/** Revision after the last command of a batch that was executed whole. */
function lastRevision(outcomes: Outcomes, count: number): number {
  return outcomes.each === null ? outcomes.revision + count - 1 : outcomes.each.at(-1)!.revision
}

export function machineSuite(t: Test, name: string, create: () => Promise<MachineRig>): void {
  const test: SuiteTest = (title, body) => {
    t.test(`${name}: ${title}`, async t => {
      const rig = await create()
      t.teardown(() => rig.end())
      await body(t, new Driver(t, rig), rig)
    })
  }

  test('new storage opens at the log origin without a sidecar', async (t, driver) => {
    t.same(await driver.open(), { durable: logOrigin, sidecar: null })
  })

  test('each batch has its outcomes in order, with rising revisions', async (t, driver) => {
    await driver.open()
    t.same(await driver.apply(), [], 'no batches, no outcomes')
    const batches = [driver.record(0), driver.record(1), driver.record(2)]
    const outcomes = [...(await driver.apply(...batches))]
    // A machine may end its turn after any batch, which it does if the computer stalls.
    for (const [number, batch] of batches.entries())
      if (number > 0 && number === outcomes.length) outcomes.push(...(await driver.apply(batch)))
    t.equal(outcomes.length, 3)
    let revision = 0
    for (const [number, one] of outcomes.entries()) {
      t.ok(one.revision > revision, 'above the previous ones')
      if (one.each !== null) t.equal(one.each.length, batches[number]!.count)
      for (const outcome of one.each ?? []) t.equal(outcome?.status, 0)
      revision = lastRevision(one, batches[number]!.count)
    }
  })

  test('a skipped command has no effect and no outcome', async (t, driver, rig) => {
    await driver.open()
    const { bytes, count } = rig.commands(0)
    const before = await driver.ask()
    const skip = Array.from({ length: count }, () => true)
    await driver.apply(driver.next(bytes, count, skip))
    t.same(await driver.ask(), before)
    const [outcomes] = await driver.apply(driver.next(bytes, count, skip.with(count - 1, false)))
    t.notSame(await driver.ask(), before)
    if (outcomes!.each !== null) {
      t.same(
        outcomes!.each.map(one => one !== null),
        skip.with(count - 1, false).map(skipped => !skipped)
      )
    }
  })

  test('`check` refuses malformed commands, and `apply` gives them an outcome', async (t, driver, rig) => {
    await driver.open()
    const good = rig.commands(0)
    t.equal(driver.machine.check(good.bytes, good.count), null)
    t.match(
      driver.machine.check(good.bytes, good.count + 1),
      { code: 'BAD_REQUEST' },
      'the number of commands is checked'
    )
    const before = await driver.ask()
    for (const bytes of rig.malformed) {
      t.match(driver.machine.check(bytes, 1), { code: 'BAD_REQUEST' })
      const [outcomes] = await driver.apply(driver.next(bytes, 1))
      t.ok(outcomes!.each![0]!.status > 0)
    }
    t.same(await driver.ask(), before)
    await driver.apply(driver.record(0))
    t.notSame(await driver.ask(), before, 'the machine continues')
  })

  test('after a restart the state and the sidecar are those of the last flush', async (t, driver) => {
    await driver.open()
    await driver.apply(driver.record(0), driver.record(1))
    await driver.flush('one')
    const flushed = await driver.ask()
    const upTo = driver.last
    await driver.apply(driver.record(2))
    t.notSame(await driver.ask(), flushed)
    const opened = await driver.reopen()
    t.same(opened.durable, upTo)
    t.equal(text(opened.sidecar), 'one')
    t.same(await driver.ask(), flushed)
    await driver.apply(driver.record(2))
    await driver.flush('two')
    const second = await driver.reopen()
    t.equal(text(second.sidecar), 'two')
    t.equal(second.durable.index, 3)
  })

  test('a flush contains the state at the time of the call', async (t, driver) => {
    await driver.open()
    await driver.apply(driver.record(0))
    const asked = await driver.ask()
    const upTo = driver.last
    const flushing = driver.flush('asked')
    await driver.apply(driver.record(1))
    await flushing
    const opened = await driver.reopen()
    t.same(opened.durable, upTo)
    t.equal(text(opened.sidecar), 'asked')
    t.same(await driver.ask(), asked)
  })

  test('applying the same records again gives the same outcomes', async (t, driver) => {
    await driver.open()
    const first = await driver.apply(driver.record(0), driver.record(1))
    const reached = await driver.ask()
    t.equal((await driver.reopen()).durable.index, 0, 'nothing was flushed')
    const again = [...(await driver.apply(driver.record(0))), ...(await driver.apply(driver.record(1)))]
    t.same(plain(again), plain(first))
    t.same(await driver.ask(), reached)
  })

  test('a scan returns pages of the state at its start', async (t, driver, rig) => {
    await driver.open()
    await driver.apply(driver.record(0), driver.record(1))
    const whole = await driver.pages(driver.machine.scan(rig.scan), 1_000_000)
    const source = driver.machine.scan(rig.scan)
    await driver.apply(driver.record(2))
    t.same(await driver.pages(source, 1_000_000), whole)
    const now = await driver.pages(driver.machine.scan(rig.scan), 1_000_000)
    t.notSame(now, whole)
    const small = await driver.pages(driver.machine.scan(rig.scan), 1)
    t.ok(small.length > now.length, 'smaller pages, more of them')
    driver.machine.scan(rig.scan).close()
  })

  test('applied commands increase `unflushedBytes`, and a flush resets it', async (t, driver) => {
    await driver.open()
    const empty = driver.machine.unflushedBytes
    await driver.apply(driver.record(0))
    const grown = driver.machine.unflushedBytes
    t.ok(grown > empty)
    await driver.flush('x')
    t.ok(driver.machine.unflushedBytes < grown)
  })

  snapshotSuite(test)
}
