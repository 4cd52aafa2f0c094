// `--ephemeral --backup-to` with real processes and MinIO: a cluster ends with its disks, and the next has its writes.
import { rmSync } from 'node:fs'
import { t } from 'tap'
import { freePorts } from '../../bin/support/cluster/local-cluster.ts'
import { connect } from '../../lib/client/client.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { LoopbackBucket } from '../helpers/cluster/loopback-bucket.ts'
import { NodeProcess, RealCluster, statusOnce } from '../helpers/cluster/real-cluster.ts'
import { bucket, S3Server, withoutS3 } from '../helpers/cluster/s3-server.ts'
import { eventually } from '../helpers/time/real-time.ts'

const args = ['--ephemeral', '--backup-to', `s3://${bucket}/shop`]

t.test('writes outlive a stop of all instances, and a kill of the only one', { skip: withoutS3 }, async t => {
  const server = await S3Server.start(directoryOf(t))
  t.teardown(() => server.stop())
  const before = process.env
  process.env = { ...before, ...server.variables, AWS_EC2_METADATA_DISABLED: 'true' }
  t.teardown(() => {
    process.env = before
  })
  const cluster = await RealCluster.start(t, { args })
  const acknowledged: Record<string, string> = {}
  let lastRevision = 0

  /** Checks that the running cluster has exactly the earlier writes, and adds more. */
  const checkAndWrite = async (name: string): Promise<void> => {
    const db = cluster.client()
    const found: Record<string, string> = {}
    for await (const { key, value } of db.range({ prefix: 'order/' })) found[key] = value
    t.strictSame(found, acknowledged, `the ${name} cluster has all acknowledged writes`)
    const revisions: number[] = []
    for (let number = 0; number < 20; number++) {
      const key = `order/${name}/${number}`
      revisions.push((await db.put(key, name)).revision)
      acknowledged[key] = name
    }
    t.ok(revisions[0]! > lastRevision, 'revisions continue above the earlier ones')
    lastRevision = revisions.at(-1)!
    await db.close()
  }
  const startAlone = async (id: string): Promise<void> => {
    for (const each of cluster.ids) rmSync(cluster.dataDir(each), { recursive: true, force: true })
    await cluster.start(id, { args: [...args, '--cluster', `${id}=${cluster.address(id)}`] }).ready()
  }

  // The stop follows the last write at once, so that only the final upload can save it.
  await checkAndWrite('first')
  const ends = await Promise.all(cluster.ids.map(id => cluster.node(id).stop()))
  t.match(ends, [{ code: 0 }, { code: 0 }, { code: 0 }])

  await startAlone('n2')
  await checkAndWrite('second')
  const writtenAt = Date.now()
  await statusOnce(cluster.address('n2'), ({ backup }) => (backup?.restorableUpTo ?? 0) > writtenAt)
  await cluster.node('n2').kill()

  // The backup is not closed, so this instance takes it over after the silence of its owner.
  await startAlone('n3')
  await checkAndWrite('third')
  t.match(await cluster.node('n3').stop(), { code: 0 })

  await startAlone('n1')
  await checkAndWrite('fourth')
  t.match(await cluster.node('n1').stop(), { code: 0 })
})

t.test('a stopping node with expired credentials uploads through an instance that starts later', async t => {
  const store = await LoopbackBucket.start(t)
  const before = process.env
  t.teardown(() => {
    process.env = before
  })
  process.env = { ...before, ...store.variables, AWS_ACCESS_KEY_ID: 'expiring' }
  const cluster = await RealCluster.start(t, { args, size: 1 })
  await cluster.client().put('order', 'paid')
  const refusal = { status: 400, bytes: Buffer.from('<Error><Code>ExpiredToken</Code></Error>') }
  store.intercept = ({ headers }) => (headers?.['authorization']?.includes('expiring') ? refusal : null)
  const old = cluster.node('n1')
  const stopped = old.stop()
  t.ok(await eventually(() => JSON.stringify(old.lines).includes('the last node stays')))

  // A client that got an answer now would be bound to a cluster that is about to end.
  const late = connect([cluster.address('n1')], { timeout: 500 })
  await t.rejects(late.get('order', { consistency: 'stale' }))
  await late.close()

  process.env = { ...before, ...store.variables }
  const place = ['--id', 'n2', '--listen', `127.0.0.1:${(await freePorts(1))[0]}`, '--data-dir', directoryOf(t)]
  const peers = ['--cluster', `n1=${cluster.address('n1')}`, '--peer-secret-file', cluster.secretFile]
  const unlisted = new NodeProcess([...args, ...place, ...peers])
  t.teardown(() => unlisted.kill())
  t.match(await stopped, { code: 0 })
  t.match(JSON.stringify(old.lines), /through the node at/)
})
