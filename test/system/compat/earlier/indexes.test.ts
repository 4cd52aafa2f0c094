// Indexes beside released clients and nodes, and the way back to the last release without indexes.

import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { t } from 'tap'
import { createCollection, oneOf } from '../../../../lib/collection/collection.ts'
import { retryAfterFailureMs } from '../../../../lib/collection/definition/declaration.ts'
import { compareSurvivors, recoverCluster } from '../../../../lib/offline/recover.ts'
import { account, checkedIndexes, declareIndex } from '../../../helpers/cluster/indexed-accounts.ts'
import { RealCluster, statusOnce } from '../../../helpers/cluster/real-cluster.ts'
import { runCommand } from '../../../helpers/cluster/run-command.ts'
import { releasedProgram, releaseNamed, releases, shortName } from '../released-program.ts'

const withoutIndexes = releaseNamed('35453a97')

t.test('released clients keep an index right, see no entries, and do not retry a duplicate', async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const db = cluster.client()
  await declareIndex(db, 'a/')
  for (const release of releases) {
    await t.test(shortName(release), async t => {
      const { connect, op } = await (await releasedProgram(release)).load()
      const old = connect(cluster.endpoints, { timeout: '30s' })
      t.teardown(() => old.close())
      await old.deleteRange({ prefix: '' })
      const { revision } = await old.put('a/1', account('x'))
      await old.put('a/2', account('y'), { ttl: '1h' })
      await old
        .txn()
        .then(op.put('a/1', account('y')), op.put('a/2', account('x')))
        .commit()
      const refusal = { code: 'BAD_REQUEST', fate: 'not-applied', retryable: false }
      await t.rejects(old.put('a/3', account('x')), refusal)
      await t.rejects(
        old
          .txn()
          .then(op.put('a/3', account('x')))
          .commit(),
        refusal
      )
      t.equal(await old.count({ prefix: '' }), 2)
      const keys: string[] = []
      for await (const { key } of old.range({ prefix: '', reverse: true })) keys.push(key)
      t.same(keys, ['a/2', 'a/1'])
      for await (const { changes } of old.watch({ prefix: '', fromRevision: revision })) {
        t.same(
          changes.map(({ entry }) => entry.key),
          ['a/1']
        )
        break
      }
      t.same(await checkedIndexes(db), [{ id: 1, entries: 2, findings: [] }])
    })
  }
  await db.auth.addRole('app')
  await db.auth.grantPermission('app', 'index', { prefix: 'a/' })
  const listed = await (await releasedProgram(withoutIndexes)).runHere([
    'role',
    'list',
    '--endpoints',
    cluster.address('n1')
  ])
  t.match(listed, { code: 1, err: /an access that this version does not know/ }, '0.4.0 shows no wrong permission')
})

t.test('a node of 0.5.0 refuses a list, and applies a transaction that has read one elsewhere', async t => {
  const { launcher } = await releasedProgram(releaseNamed('90e521a8'))
  const cluster = await RealCluster.startInProcess(t, { size: 2, programs: { n2: [launcher] } })
  const [current, older] = ['n1', 'n2'].map(id =>
    createCollection(cluster.clientOf(id), 'p/', 'json', { indexes: { author: ['author', 'at'] } })
  )
  await cluster.client().cluster.transferLeader('n1')
  await current!.ready()
  for (const at of [0, 1, 2]) await current!.put(String(at), { author: at % 2, at, likes: 0 })
  const query = { where: { author: oneOf([0, 1]) }, filter: { likes: 1 }, limit: 2, total: true }
  let runs = 0
  await current!.transact(async tx => {
    const { total } = await tx.in(current!.by.author).page(query)
    if (runs++ === 0) await current!.put('1', { author: 1, at: 1, likes: 1 })
    tx.put('total', { author: 2, at: total })
  })
  await cluster.client().cluster.transferLeader('n2')
  const refusal = { code: 'BAD_REQUEST', reason: 'older-release', message: /0\.6\.0 on every node/ }
  await t.rejects(older!.by.author.page(query), refusal)
  await t.rejects(older!.by.author.sum('at'), refusal)
  const { entries } = await older!.by.author.page({ where: { author: 2 }, limit: 1 })
  t.strictSame([runs, entries[0]?.value], [2, { author: 2, at: 1 }])
})

t.test('beside a member of 0.4.0, a collection fails without waiting, and other calls go on', async t => {
  const { launcher } = await releasedProgram(withoutIndexes)
  const cluster = await RealCluster.startInProcess(t, { size: 2, programs: { n2: [launcher] } })
  const db = cluster.client()
  const accounts = createCollection(db, 'a/', 'json', { unique: { email: ['email'] } })
  for (const [leader, message] of [
    ['n1', /n2 supports only up to 4/],
    ['n2', /0\.5\.0.*does not know/]
  ] as const) {
    await db.cluster.transferLeader(leader)
    // A call that waited would end with TIMED_OUT.
    const refusal = { code: 'BAD_REQUEST', retryable: false, message }
    await Promise.all([
      t.resolves(db.put('before', leader)),
      t.rejects(accounts.put('1', { email: 'x' }), refusal, `a write while ${leader} leads`),
      t.rejects(accounts.by.email.get({ email: 'x' }), refusal, `a query while ${leader} leads`),
      t.resolves(db.get('before')),
      t.resolves(db.put('after', leader))
    ])
    // Until then, the client repeats this refusal without asking the cluster.
    await sleep(2 * retryAfterFailureMs)
  }
  t.equal(await db.count({ prefix: 'a/' }), 0)
  await cluster.node('n2').stop()
  await cluster.start('n2').ready()
  await accounts.put('1', { email: 'x' })
  t.match(await accounts.by.email.get({ email: 'x' }), { key: '1' }, 'the same collection works after the upgrade')
})

t.test('beside a member of 0.5.0, definitions keep their indexes, and only the new options are refused', async t => {
  const released = await releasedProgram(releaseNamed('90e521a8'))
  const cluster = await RealCluster.startInProcess(t, { size: 2, programs: { n2: [released.launcher] } })
  const at = (id: string) => ['--endpoints', cluster.address(id), '--timeout', '30s']
  for (const [round, leader] of ['n2', 'n1'].entries()) {
    const db = cluster.client()
    await db.cluster.transferLeader(leader)
    const slots = createCollection(db, 'a/', 'json', { unique: { at: ['at'] } })
    await slots.ready()
    await slots.put('1', { at: '2030-01-07T10:00Z' })
    await t.rejects(slots.put('2', { at: '2030-01-07T10:00Z' }), { message: /would have the same values/ })
    t.match(
      await released.runHere(['index', 'check', ...at(leader)]),
      { code: 0 },
      'it gets no finding that it cannot read'
    )
    const dated = createCollection(db, 'a/', 'json', { indexes: { at: [{ field: 'at', type: 'date' }] } })
    const refusal = { reason: 'older-release', message: /need stretto 0.6.0 on every node/ }
    await t.rejects(dated.ready(), refusal)
    await t.rejects(dated.by.at.count(), refusal)
    const rebuilt = await runCommand(['index', 'rebuild', `${round + 1}`, ...at(leader)])
    t.match(rebuilt, { code: 0, err: /a member runs a release before 0.6.0, duplicates/ })
    t.equal((await db.cluster.machineVersions()).inForce, 5)
  }
})

t.test('without an index, 0.4.0 serves a cluster that was filled by an import, restored and recovered', async t => {
  const cluster = await RealCluster.startInProcess(t, { size: 1 })
  const [address, dataDir] = [cluster.address('n1'), cluster.dataDir('n1')]
  const [file, restored] = [join(cluster.directory, 'snapshot'), join(cluster.directory, 'restored')]
  const succeeds = async (args: readonly string[], input = '') =>
    t.match(await runCommand(args, { input }), { code: 0 })
  await statusOnce(address, ({ machineVersion }) => machineVersion === 4)
  await succeeds(['import', '--endpoints', address], '{"key":"k","value":"v"}')
  await succeeds(['index', 'list', '--endpoints', address])
  await succeeds(['snapshot', 'save', file, '--endpoints', address])
  await cluster.node('n1').stop()
  rmSync(dataDir, { recursive: true })
  await succeeds(['snapshot', 'restore', file, '--data-dir', restored, '--id', 'n1', '--cluster', `n1=${address}`])
  await recoverCluster({ comparison: await compareSurvivors([restored]), directory: dataDir, id: 'n1', address })
  await cluster.start('n1').ready()
  await cluster.node('n1').stop()
  await cluster.start('n1', { program: [(await releasedProgram(withoutIndexes)).launcher] }).ready()
  t.match(await cluster.client().get('k'), { value: 'v' })
  await succeeds(['role', 'add', 'app', '--endpoints', address])
  for (const command of ['index list', 'role grant-permission app index a/ --prefix'])
    t.match(await runCommand([...command.split(' '), '--endpoints', address]), {
      code: 1,
      err: /stretto 0.5.0 or later: upgrade all nodes/
    })
})
