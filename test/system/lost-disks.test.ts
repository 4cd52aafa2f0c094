// All disks of a cluster are lost under load: a new cluster begins with the backup in a real S3 server.
import { rmSync } from 'node:fs'
import { t } from 'tap'
import type { Client } from '../../lib/client/client.ts'
import { directoryOf } from '../helpers/cluster/data-directories.ts'
import { RealCluster } from '../helpers/cluster/real-cluster.ts'
import { bucket, S3Server, withoutS3 } from '../helpers/cluster/s3-server.ts'
import { until } from '../helpers/time/awaited.ts'

interface Written {
  readonly number: number
  /** Time of the acknowledgement, in milliseconds since 1970. */
  readonly at: number
}

/** Writes numbers one after the other until the cluster is gone. */
async function write(client: Client, acknowledged: Written[], isOver: () => boolean): Promise<void> {
  for (let number = acknowledged.length; !isOver(); number++) {
    const put = client.put(`key/${number}`, `${number}`, { timeout: '1s' }).then(
      () => true,
      () => false
    )
    if (await put) acknowledged.push({ number, at: Date.now() })
  }
}

t.test(
  'three nodes that have lost their disks restore every write that was reported as restorable',
  { skip: withoutS3 },
  async t => {
    const server = await S3Server.start(directoryOf(t))
    t.teardown(() => server.stop())
    const before = { ...process.env }
    Object.assign(process.env, server.variables)
    t.teardown(() => {
      process.env = before
    })
    const args = ['--backup-to', `s3://${bucket}/shop`]
    const cluster = await RealCluster.start(t, { args })
    const acknowledged: Written[] = []
    let isOver = false
    const writing = write(cluster.client(), acknowledged, () => isOver)
    const metrics = async (): Promise<string> => {
      const { id } = await cluster.leader()
      return (await fetch(`http://${cluster.address(id)}/metrics`)).text()
    }
    await until('a backup is complete', async () =>
      /^stretto_last_backup_timestamp_seconds [1-9]/m.test(await metrics())
    )
    const enough = acknowledged.length + 2_000
    await until('many writes after the backup', () => acknowledged.length >= enough)
    const { at: wantedAt } = acknowledged[enough - 1]!
    const restorableAt = await until('the upload of these writes', async () => {
      const at = 1_000 * Number(/^stretto_copy_restorable_timestamp_seconds (\S+)/m.exec(await metrics())?.[1])
      return at > wantedAt && at
    })
    await cluster.killAll()
    isOver = true
    await writing
    for (const id of cluster.ids) rmSync(cluster.dataDir(id), { recursive: true })

    const refused = await Promise.all(cluster.ids.map(id => cluster.start(id, { args }).ended))
    t.ok(refused.some(({ code }) => code !== 0 && code !== null))
    t.match(
      cluster.ids.map(id => cluster.node(id).err).join(''),
      /^stretto start: s3:\/\/copies\/shop contains a backup of \S+ of cluster \w+: add --restore-from-backup to begin with it.*$/m
    )

    for (const id of cluster.ids) cluster.start(id, { args: [...args, '--restore-from-backup'] })
    const client = cluster.client()
    await client.put('new', 'cluster', { timeout: '60s' })
    const found = new Set<string>()
    for await (const { key } of client.range({ prefix: 'key/' })) found.add(key)
    const lost = acknowledged.filter(({ number }) => !found.has(`key/${number}`))
    t.same(
      lost.filter(({ at }) => at < restorableAt),
      [],
      'every write that was reported as restorable is there'
    )
    t.ok(
      lost.every(({ number }, at) => number === lost[0]!.number + at),
      'only the last writes are missing'
    )
    await Promise.all(cluster.ids.map(id => cluster.node(id).ready()))
    t.equal((await cluster.status('n1')).members.filter(({ role }) => role === 'voter').length, 3)

    await cluster.node('n3').kill()
    await client.put('while', 'n3 is away')
    rmSync(cluster.dataDir('n3'), { recursive: true })
    await cluster.start('n3', { args: [...args, '--restore-from-backup'] }).ready()
    const own = cluster.clientOf('n3')
    t.equal((await own.get('while'))?.value, 'n3 is away', 'a single lost disk is filled by the other nodes')
    t.equal((await cluster.status('n3')).clusterId, (await cluster.status('n1')).clusterId)
  }
)
