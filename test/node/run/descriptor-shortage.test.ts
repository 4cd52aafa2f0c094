// Code that tolerates a missing or unreadable file must not draw that conclusion from a lack of file descriptors.
import fileSystem, { statSync } from 'node:fs'
import { syncBuiltinESMExports } from 'node:module'
import { join } from 'node:path'
import { type Test, t } from 'tap'
import { importOnDemand } from '../../../lib/base/process/import-on-demand.ts'
import { realEnv } from '../../../lib/base/process/real-env.ts'
import { SystemResolver } from '../../../lib/cluster/dns/system-resolver.ts'
import { locateNode } from '../../../lib/server/locate-node.ts'
import { Ballast } from '../../../lib/server/maintenance/ballast.ts'
import { withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { blockKey } from '../../../lib/storage/log/block-index.ts'
import { readLatestMembership } from '../../../lib/storage/log/recovery.ts'
import { call, membership, membershipBlock } from '../../helpers/log/log-blocks.ts'

const shortage = Object.assign(new Error('EMFILE: too many open files'), { code: 'EMFILE' })
const rejecting = (): Promise<never> => Promise.reject(shortage)
const throwing = (): never => {
  throw shortage
}

/** Lets `fail` answer the next call of a function. */
function failOnce<Owner extends object>(
  t: Test,
  owner: Owner,
  name: keyof Owner,
  fail: (...given: never[]) => unknown
): void {
  const original = owner[name]
  const set = (value: unknown): void => {
    Object.assign(owner, { [name]: value })
    syncBuiltinESMExports()
  }
  t.teardown(() => set(original))
  set((...given: never[]) => {
    set(original)
    return fail(...given)
  })
}

t.test('an import is not attempted during a shortage, and succeeds after it', async t => {
  let loads = 0
  const load = importOnDemand(async () => ++loads)
  failOnce(t, fileSystem, 'openSync', throwing)
  await t.rejects(load(), shortage)
  t.strictSame([loads, await load(), await load()], [0, 1, 1])
})

t.test('the ballast is completed after a shortage', async t => {
  const directory = t.testdir({ ballast: 'begun' })
  const ballast = new Ballast({ after: (_ms, then) => realEnv().after(0, then) }, directory, 100)
  failOnce(t, fileSystem.promises, 'open', rejecting)
  await ballast.fill()
  t.equal(statSync(join(directory, 'ballast')).size, 100)
})

t.test('the configuration of DNS does not count as empty', async t => {
  const read = (): unknown => {
    failOnce(t, fileSystem, 'readFileSync', throwing)
    return new SystemResolver().configuration
  }
  t.throws(read, shortage)
})

t.test('a node that cannot read its stored id does not take another one', async t => {
  const directory = t.testdir({ memory: '' })
  failOnce(t, fileSystem, 'openSync', throwing)
  await t.rejects(locateNode({ flags: { 'data-dir': directory }, env: {}, directory }), shortage)
})

t.test('the latest membership is not skipped for an older one', async t => {
  const base = { index: 0, term: 0, chain: 0, membership, state: 0, machineVersion: 1 }
  const block = membershipBlock(base, 1, 2)
  await withLogDatabase(t.testdir({}), async level => {
    await level.put(blockKey(block), block.bytes)
    failOnce(t, level, 'get', rejecting)
    await t.rejects(
      call(done => readLatestMembership(level, base, done)),
      shortage
    )
    t.has(await call(done => readLatestMembership(level, base, done)), { index: 1 })
  })
})
