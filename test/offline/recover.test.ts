// `recover`: compares the surviving directories of a real cluster, and makes a new cluster from the best one.
import { chownSync, cpSync, lstatSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { type Test, t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { realEnv } from '../../lib/base/process/real-env.ts'
import { toPromise } from '../../lib/base/process/to-promise.ts'
import { connect } from '../../lib/client/client.ts'
import { revisionOffset } from '../../lib/offline/adopt-state.ts'
import { inspectDirectory } from '../../lib/offline/inspect.ts'
import { compareSurvivors, recoverCluster } from '../../lib/offline/recover.ts'
import { cutBlock } from '../../lib/protocol/block.ts'
import { locateNode } from '../../lib/server/locate-node.ts'
import { type Server, startServer } from '../../lib/server/server.ts'
import { hashRecord } from '../../lib/state/divergence.ts'
import { decodeSidecar, encodeSidecar } from '../../lib/state/sidecar.ts'
import { createStateDatabase } from '../../lib/storage/files/compat/state-database.ts'
import { createStateFiles } from '../../lib/storage/files/state-files.ts'
import { createLogDatabase } from '../../lib/storage/leveldb/create-database.ts'
import { baseKey, blockKey } from '../../lib/storage/log/block-index.ts'
import { FileSlots } from '../../lib/storage/log/metadata/file-slots.ts'
import { type MetadataStore, openMetadata } from '../../lib/storage/log/metadata/metadata-store.ts'
import { RowBatch } from '../../lib/storage/lsm/batch.ts'
import { entryKey, readStateHeader, stateHeaderKey, writeStateHeader } from '../../lib/storage/rows/row-format.ts'
import { connectOnly } from '../helpers/client/single-node-client.ts'
import { changeLog, corruptionOldBlock, removeOldBlock } from '../helpers/cluster/corrupt-log.ts'
import {
  copyOf,
  directoryOf,
  filledDirectory,
  optionsFor,
  pictureOf,
  runNode,
  toOldState
} from '../helpers/cluster/data-directories.ts'
import { eventually } from '../helpers/time/real-time.ts'

const home = mkdtempSync(join(tmpdir(), 'stretto-recover-'))
t.teardown(() => rmSync(home, { recursive: true, force: true }))
const [n1, n2, n3] = ['n1', 'n2', 'n3'].map(id => join(home, id)) as [string, string, string]

/** Three nodes: n3 stops first, and lacks what is written then. Gives the last revision. */
const filled = (async () => {
  const ports = await freePorts(3)
  const addresses = ports.map((port, number) => [`n${number + 1}`, `127.0.0.1:${port}`] as const)
  const cluster = addresses.map(([id, address]) => `${id}=${address}`).join(',')
  const log = pino({ level: 'silent' })
  const servers: Server[] = await Promise.all(
    addresses.map(async ([id, listen]) => {
      const flags = { id, listen, 'data-dir': join(home, id), cluster }
      return startServer(await locateNode({ flags, env: {}, directory: '/' }), log)
    })
  )
  t.ok(await eventually(() => servers.every(server => server.readiness().ready)))
  const client = connect(
    addresses.map(([, address]) => address),
    { timeout: '20s' }
  )
  for (let round = 0; round < 5; round++) {
    await Promise.all(Array.from({ length: 20 }, (_, number) => client.put(`key/${number}`, `round ${round}`)))
  }
  await servers[2]!.stop()
  let revision = 0
  for (let number = 0; number < 20; number++) ({ revision } = await client.put(`late/${number}`, `${number}`))
  await client.close()
  const [first, second] = servers as [Server, Server]
  t.ok(await eventually(() => first.status().durableIndex === second.status().durableIndex))
  // If the leader stopped first, the other one would lead, and append to its log.
  const rest = first.status().role === 'leader' ? [second, first] : [first, second]
  for (const server of rest) await server.stop()
  return revision
})()

t.test('the directory with the latest entries is the best one, and possible losses are listed', async t => {
  await filled
  const two = await compareSurvivors([n3, n1])
  t.equal(two.best.directory, n1)
  t.match(two, { voters: 3, missing: ['n2'] })
  t.match(two.risks.join('\n'), /2 of 3 voters are here, a majority: start them again instead/)
  const one = await compareSurvivors([n3])
  t.equal(one.best.directory, n3)
  t.strictSame(one.missing, ['n1', 'n2'])
  t.match(one.risks.join('\n'), /writes after \d+@\d+ that only n1, n2 had acknowledged are lost/)
  t.notMatch(one.risks.join('\n'), /majority/)
})

t.test('the new cluster has all acknowledged writes, and the survivors are not changed', async t => {
  const revision = await filled
  const before = pictureOf(home)
  const comparison = await compareSurvivors([n3, n1])
  const directory = join(directoryOf(t), 'new')
  const options = await optionsFor(directory, 'm1')
  const founded = await recoverCluster({ comparison, directory, id: 'm1', address: options.advertise })
  t.strictSame(pictureOf(home), before)
  t.not(founded.clusterId, comparison.clusterId)
  t.ok(founded.revision >= revision + revisionOffset)
  t.ok(founded.index >= comparison.best.last.index)
  await runNode(options, async client => {
    t.equal((await client.get('key/3'))?.value, 'round 4')
    t.equal((await client.get('late/19'))?.value, '19')
    t.ok((await client.put('key/3', 'new')).revision > founded.revision)
  })
  const again = join(directoryOf(t), 'again')
  const other = await recoverCluster({ comparison, directory: again, id: 'm1', address: options.advertise })
  t.not(other.clusterId, founded.clusterId, 'each is a cluster of its own')
})

t.test('nodes with empty directories join the new cluster and get all data', async t => {
  await filled
  const directory = directoryOf(t)
  const options = await optionsFor(join(directory, 'm1'), 'm1')
  const comparison = await compareSurvivors([n1])
  const order = { comparison, directory: options.dataDir, id: 'm1', address: options.advertise }
  const { clusterId, index } = await recoverCluster(order)
  await runNode(options, async () => {
    const [port] = await freePorts(1)
    const flags = { id: 'm2', listen: `127.0.0.1:${port}`, 'data-dir': join(directory, 'm2'), join: options.advertise }
    const joins = await locateNode({ flags, env: {}, directory: '/' })
    const server = await startServer(joins, pino({ level: 'silent' }))
    const isLevel = (): boolean => server.readiness().ready && server.status().appliedIndex > index
    t.ok(await eventually(isLevel))
    t.equal(server.status().members.length, 2)
    t.equal(server.status().clusterId, clusterId)
    const other = connectOnly(joins.advertise)
    t.equal((await other.get('late/19', { consistency: 'stale' }))?.value, '19')
    await other.close()
    await server.stop()
  })
  const joined = await inspectDirectory(join(directory, 'm2'))
  t.strictSame(joined.findings, [])
  t.match(joined, { id: 'm2', clusterId, base: { index } })
})

t.test('voters are only to start again if they can elect a leader', async t => {
  await filled
  const advice = async (...directories: string[]): Promise<boolean> =>
    /start them again/.test((await compareSurvivors(directories)).risks.join('\n'))
  const [hurt1, hurt2] = [copyOf(t, n1), copyOf(t, n2)]
  await removeOldBlock(hurt1)
  await removeOldBlock(hurt2)
  t.equal(await advice(hurt1, n2), true, 'n2 leads and repairs n1')
  t.equal(await advice(hurt1, hurt2), false, 'none is trusted')
  t.equal(await advice(hurt1, n3), false, 'n3 lacks what n1 had acknowledged')
  t.equal(await advice(hurt1, n2, n3), true)
})

t.test('a current log with a corrupt end is better than an intact one that lags', async t => {
  await filled
  const hurt = copyOf(t, n1)
  const log = readdirSync(join(hurt, 'log')).find(name => name.endsWith('.log'))!
  const bytes = readFileSync(join(hurt, 'log', log))
  bytes[bytes.length - 20]! ^= 1
  writeFileSync(join(hurt, 'log', log), bytes)
  const comparison = await compareSurvivors([n3, hurt])
  t.strictSame(
    comparison.survivors.map(({ trusted }) => trusted),
    [true, false]
  )
  t.equal(comparison.best.directory, hurt)
  t.match(
    comparison.risks.join('\n'),
    /is corrupt: it had acknowledged records up to \d+@\d+ and has them up to \d+@\d+/
  )
  const directory = join(directoryOf(t), 'new')
  const options = await optionsFor(directory)
  await recoverCluster({ comparison, directory, id: 'n1', address: options.advertise })
  await runNode(options, async client => t.equal((await client.get('late/18'))?.value, '18'))
})

t.test('of a corrupt directory only the intact part counts', async t => {
  await filled
  const hurt = copyOf(t, n1)
  const log = readdirSync(join(hurt, 'log')).find(name => name.endsWith('.log'))!
  const bytes = readFileSync(join(hurt, 'log', log))
  bytes[Math.floor(bytes.length / 2)]! ^= 1
  writeFileSync(join(hurt, 'log', log), bytes)
  const comparison = await compareSurvivors([hurt, n2])
  t.equal(comparison.best.directory, n2)
  t.equal(comparison.survivors[0]!.trusted, false)
  const alone = await compareSurvivors([hurt])
  t.match(alone.risks.join('\n'), /the log of .* is corrupt/)

  const rotten = copyOf(t, n2)
  rmSync(join(rotten, 'state-1'), { recursive: true })
  const rebuilt = await compareSurvivors([rotten])
  t.equal(rebuilt.best.unusable, null, 'the log begins at 1: the state is rebuilt from it')
  const directory = join(directoryOf(t), 'new')
  const options = await optionsFor(directory)
  await recoverCluster({ comparison: rebuilt, directory, id: 'n1', address: options.advertise })
  await runNode(options, async client => t.equal((await client.get('late/7'))?.value, '7'))
})

/** The directory of an only member whose last write is in the log, but not in the state. */
async function withUnflushedWrite(t: Test): Promise<string> {
  const directory = join(directoryOf(t), 'n1')
  const options = await filledDirectory(directory, 1)
  const server = await startServer(options, pino({ level: 'silent' }))
  const client = connect([options.advertise], { timeout: '20s' })
  await client.put('last', 'written')
  await client.close()
  await server.stop()
  const { log, state } = await inspectDirectory(directory)
  t.ok(state!.appliedIndex! < log!.lastIndex)
  return directory
}

t.test('records after the last flush are kept if the log is corrupt before it', async t => {
  const whole = await withUnflushedWrite(t)
  const { log } = await inspectDirectory(whole)
  for (const spoil of [corruptionOldBlock, removeOldBlock]) {
    const corrupt = copyOf(t, whole)
    await spoil(corrupt)
    const comparison = await compareSurvivors([corrupt])
    t.match(comparison.best, { unusable: null, last: { index: log!.lastIndex, term: log!.lastTerm } })
    t.notMatch(comparison.risks.join('\n'), /those in between are lost/)
    // The start reads no old block that the state contains, but notices a gap.
    t.equal(comparison.best.trusted, spoil === corruptionOldBlock)
    t.equal(/start them again/.test(comparison.risks.join('\n')), comparison.best.trusted)
    const target = await optionsFor(join(directoryOf(t), 'new'))
    await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
    await runNode(target, async client => {
      t.equal((await client.get('last'))?.value, 'written')
      t.match((await client.get('key/3'))?.value, /^value 0/)
    })
  }
})

t.test('they are also kept if the metadata is lost too', async t => {
  const corrupt = await withUnflushedWrite(t)
  const { log } = await inspectDirectory(corrupt)
  await corruptionOldBlock(corrupt)
  rmSync(join(corrupt, 'memory'))
  t.match((await compareSurvivors([corrupt])).best, { unusable: null, last: { index: log!.lastIndex } })
})

t.test('a corrupt state is salvaged if the log that begins at 1 is corrupt, too', async t => {
  const corrupt = await withUnflushedWrite(t)
  await removeOldBlock(corrupt)
  const state = join(corrupt, 'state-1')
  for (const name of readdirSync(state).filter(name => name.endsWith('.table'))) {
    const bytes = readFileSync(join(state, name))
    const at = bytes.indexOf('key/150')
    if (at >= 0) bytes[at]! ^= 1
    writeFileSync(join(state, name), bytes)
  }
  const comparison = await compareSurvivors([corrupt])
  t.match(comparison.best, { unusable: null, lost: [/a corrupt block with entries from/] })
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  await runNode(target, async client => {
    t.equal((await client.get('last'))?.value, 'written')
    t.match((await client.get('key/3'))?.value, /^value 0/)
    t.equal(await client.get('key/150'), null)
  })
})

t.test('a corrupt row from the state of an older version costs its own entry', async t => {
  const directory = join(directoryOf(t), 'n1')
  const options = { ...(await optionsFor(directory)), logBytesMax: 1_048_576 }
  const value = 'x'.repeat(10_000)
  await runNode(options, async (client, server) => {
    for (let part = 0; part < 3; part++)
      await Promise.all(Array.from({ length: 100 }, (_, number) => client.put(`key/${part}/${number}`, value)))
    t.ok(await eventually(() => server.status().firstIndex > 1), 'only the state has the first entries')
  })
  await toOldState(directory)
  const level = createStateDatabase(join(directory, 'state-1'))
  await level.open()
  const row = Buffer.from((await level.get(entryKey('key/0/7')))!)
  row[row.length - 20]! ^= 1
  await level.put(entryKey('key/0/7'), row, { sync: true })
  await level.close()
  await runNode(options, client => t.rejects(client.get('key/0/7'), { code: 'CORRUPT' }))

  const comparison = await compareSurvivors([directory])
  t.same(comparison.best.lost, ["the entry of 'key/0/7' is corrupt, and is lost"])
  const next = await optionsFor(join(directoryOf(t), 'm1'), 'm1')
  await recoverCluster({ comparison, directory: next.dataDir, id: 'm1', address: next.advertise })
  await runNode(next, async client => {
    t.equal(await client.count({ prefix: 'key/' }), 299)
  })
})

t.test('a log that LevelDB cannot open is rescued', async t => {
  const corrupt = await withUnflushedWrite(t)
  const { log } = await inspectDirectory(corrupt)
  rmSync(join(corrupt, 'log', 'CURRENT'))
  t.match(await compareSurvivors([corrupt]), { voters: 1, best: { unusable: null, last: { index: log!.lastIndex } } })
})

t.test('the state is used if the log is lost, and the loss is named', async t => {
  const corrupt = await withUnflushedWrite(t)
  const { state, mark } = await inspectDirectory(corrupt)
  rmSync(join(corrupt, 'log'), { recursive: true })
  const comparison = await compareSurvivors([corrupt])
  t.match(comparison, { voters: 0, missing: [], best: { unusable: null, applied: { index: state!.appliedIndex } } })
  t.match(comparison.risks, [
    /that only other voters had acknowledged are lost; it is unknown whether there were any/,
    new RegExp(`acknowledged records up to ${mark!.index}@.* those in between are lost`),
    /never acknowledged/
  ])
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  await runNode(target, async client => t.match((await client.get('key/7'))?.value, /^value 0/))
})

t.test('the blocks after the state are kept if the log has lost its base record', async t => {
  const corrupt = await withUnflushedWrite(t)
  await changeLog(corrupt, (level, blocks) => level.batch([baseKey(), blocks[0]!].map(key => ({ type: 'del', key }))))
  const target = await optionsFor(join(directoryOf(t), 'new'))
  const comparison = await compareSurvivors([corrupt])
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  await runNode(target, async client => t.equal((await client.get('last'))?.value, 'written'))
})

t.test('the voters are taken from another directory if the best one has lost them', async t => {
  await filled
  const corrupt = copyOf(t, n1)
  await changeLog(corrupt, level => level.del(baseKey()))
  t.match(await compareSurvivors([corrupt, n3]), { best: { directory: corrupt }, voters: 3, missing: ['n2'] })
})

t.test('the loss is named if another directory has acknowledged more than the best one has', async t => {
  await filled
  const emptied = copyOf(t, n1)
  for (const name of ['log', 'state-1']) rmSync(join(emptied, name), { recursive: true })
  const { best, risks } = await compareSurvivors([emptied, n3])
  t.equal(best.directory, n3)
  t.match(risks.join('\n'), /had acknowledged records up to \d+@\d+: those after \d+@\d+ are lost/)
  t.notMatch((await compareSurvivors([n1, n3])).risks.join('\n'), /had acknowledged records/)
})

t.test('without a log, a state is not used if it is corrupt, empty, or one of several', async t => {
  const intact = await withUnflushedWrite(t)
  for (const spoil of [
    (state: string) => rmSync(join(state, 'MANIFEST')),
    (state: string) => readdirSync(state).map(name => rmSync(join(state, name))),
    (state: string) => cpSync(state, state.replace(/1$/, '2'), { recursive: true })
  ]) {
    const directory = copyOf(t, intact)
    rmSync(join(directory, 'log'), { recursive: true })
    spoil(join(directory, 'state-1'))
    await t.rejects(compareSurvivors([directory]), { message: /its log cannot be read\): restore a backup/ })
  }
})

t.test('the data of an only member whose metadata is lost are kept', async t => {
  const corrupt = await withUnflushedWrite(t)
  writeFileSync(join(corrupt, 'memory'), 'corrupt')
  const comparison = await compareSurvivors([corrupt])
  t.match(comparison, { voters: 1, missing: [], best: { id: '', trusted: false, unusable: null } })
  t.match(comparison.risks, [/the metadata of .* is lost/, /never acknowledged/])
  const target = await optionsFor(join(directoryOf(t), 'new'))
  await recoverCluster({ comparison, directory: target.dataDir, id: 'n1', address: target.advertise })
  await runNode(target, async client => t.equal((await client.get('last'))?.value, 'written'))
})

t.test('a directory without metadata counts, but cannot start again', async t => {
  await filled
  const corrupt = copyOf(t, n1)
  rmSync(join(corrupt, 'memory'))
  const comparison = await compareSurvivors([corrupt, n2])
  t.equal(comparison.best.directory, n2, 'of equal logs, the intact one')
  t.strictSame(comparison.missing, ['n1', 'n3'], 'it may be that of either')
  t.notMatch(comparison.risks.join('\n'), /a majority/)
  t.strictSame((await compareSurvivors([corrupt, n2, n3])).missing, [])
})

t.test(
  'the new cluster belongs to the owner of its directory',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async t => {
    await filled
    const directory = directoryOf(t)
    chownSync(directory, 12_345, 12_345)
    await recoverCluster({ comparison: await compareSurvivors([n1]), directory, id: 'n1', address: 'h:1' })
    const names = readdirSync(directory, { recursive: true, encoding: 'utf8' })
    t.ok(names.length > 3)
    t.ok(names.every(name => lstatSync(join(directory, name)).uid === 12_345))
  }
)

t.test(
  'a new directory belongs to the owner of the directory above',
  { skip: process.getuid?.() !== 0 && 'needs root' },
  async t => {
    await filled
    const above = directoryOf(t)
    chownSync(above, 12_345, 12_345)
    const directory = join(above, 'nodes', 'n1')
    await recoverCluster({ comparison: await compareSurvivors([n1]), directory, id: 'n1', address: 'h:1' })
    const names = readdirSync(above, { recursive: true, encoding: 'utf8' })
    t.ok(names.length > 3)
    t.ok(names.every(name => lstatSync(join(above, name)).uid === 12_345))
  }
)

/** Records in the state of a node that it was found to differ from that of a majority. */
async function markAsDiverged(directory: string): Promise<void> {
  const state = createStateFiles(join(directory, 'state-1'))
  await toPromise(done => state.open(done))
  const header = readStateHeader(state.get(stateHeaderKey)!)
  const sidecar = decodeSidecar(header.sidecar)!
  const { index } = sidecar.applied
  const hash = { ...sidecar.hash, hashRecordIndex: index, divergedAt: index }
  const batch = new RowBatch()
  batch.put(stateHeaderKey, writeStateHeader({ ...header, sidecar: encodeSidecar({ ...sidecar, hash }) }))
  await toPromise(done => state.write(batch, true, done))
  await toPromise(done => state.close(done))
}

/** A copy of the directory as that of another member. */
async function twinOf(t: Test, directory: string, id: string, incarnation: string): Promise<string> {
  const twin = copyOf(t, directory)
  const { clusterId, mark } = await inspectDirectory(twin)
  rmSync(join(twin, 'memory'))
  const slots = new FileSlots(join(twin, 'memory'))
  const metadata = await toPromise<MetadataStore>(done => openMetadata(slots, realEnv(), { id, incarnation }, done))
  const update = { clusterId: clusterId!, hardState: { term: mark!.term, vote: null }, acknowledged: mark! }
  await toPromise(done => metadata.save(update, done))
  await toPromise(done => metadata.close(done))
  return twin
}

/** Appends a comparison of states to the log, in which a majority has another hash than this node. */
async function appendComparison(directory: string): Promise<void> {
  const { log } = await inspectDirectory(directory)
  const { lastIndex, lastTerm, chain } = log!
  const votes = ['n2', 'n3'].map(from => ({ from, value: 1 }))
  const records = [
    { resets: false, voters: 3, comparedIndex: 0, votes: [] },
    { resets: false, voters: 3, comparedIndex: lastIndex + 1, votes }
  ]
  const end = { index: lastIndex, term: lastTerm, chain }
  const block = cutBlock(0, lastTerm, end, Date.now(), records.map(hashRecord))
  const level = createLogDatabase(join(directory, 'log'))
  await level.open()
  await level.put(blockKey(block), block.bytes, { sync: true })
  await level.close()
}

t.test('of two equal logs, the one whose state differed from that of a majority is not chosen', async t => {
  const differing = join(directoryOf(t), 'n1')
  await filledDirectory(differing, 1)
  const twin = await twinOf(t, differing, 'n2', '00000000000000aa')
  await markAsDiverged(differing)
  const comparison = await compareSurvivors([differing, twin])
  t.equal(comparison.best.directory, twin)
  t.strictSame(
    comparison.survivors.map(({ diverged }) => diverged),
    [true, false]
  )
  t.notMatch(comparison.risks.join('\n'), /differs from that of a majority/)
})

t.test('a state that differs from that of a majority is a risk, also if only the end of the log shows it', async t => {
  await filled
  const differing = copyOf(t, n1)
  await appendComparison(differing)
  const { risks } = await compareSurvivors([differing])
  t.match(risks.join('\n'), `the state of ${differing} differs from that of a majority`)
})

t.test('the new cluster serves a state that differed from that of the old majority', async t => {
  const differing = join(directoryOf(t), 'old')
  await filledDirectory(differing, 1)
  await markAsDiverged(differing)
  const directory = join(directoryOf(t), 'new')
  const options = await optionsFor(directory)
  const comparison = await compareSurvivors([differing])
  t.match(comparison.risks.join('\n'), /differs from that of a majority/)
  await recoverCluster({ comparison, directory, id: 'n1', address: options.advertise })
  await runNode(options, async client => {
    await client.put('key/3', 'new')
    t.equal((await client.get('key/3'))?.value, 'new')
  })
})

t.test('directories of different clusters, and useless ones, are refused', async t => {
  await filled
  const other = join(directoryOf(t), 'other')
  await filledDirectory(other, 1)
  await t.rejects(compareSurvivors([n1, other]), { message: /belongs to a different cluster/ })
  await t.rejects(compareSurvivors([n1, copyOf(t, n1)]), { message: /belong to the same member/ })
  const empty = copyOf(t, n1)
  for (const name of ['log', 'state-1']) rmSync(join(empty, name), { recursive: true })
  await t.rejects(compareSurvivors([empty]), {
    message: /no cluster can be created from these directories .*restore a backup/
  })
  const comparison = await compareSurvivors([n1])
  await t.rejects(recoverCluster({ comparison, directory: n2, id: 'n1', address: 'h:1' }), { message: /is not empty/ })
  const changed = copyOf(t, n1)
  const stale = await compareSurvivors([changed])
  rmSync(changed, { recursive: true })
  cpSync(n3, changed, { recursive: true })
  const directory = join(directoryOf(t), 'new')
  await t.rejects(recoverCluster({ comparison: stale, directory, id: 'n1', address: 'h:1' }), {
    message: /has changed/
  })
})
