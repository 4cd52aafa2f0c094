// A platform deploys, scales and disturbs a cluster while clients write. `npm run deploys` does the
// same with many seeds.
import { t } from 'tap'
import { Violation } from '../../lib/sim/oracle/violation.ts'
import { Fleet } from '../helpers/sim/platform/fleet.ts'
import { firstRelease } from '../helpers/sim/platform/instance.ts'
import { Ledger } from '../helpers/sim/platform/ledger.ts'
import { runPlatform, shrinkPlatformCase } from '../helpers/sim/platform/platform.ts'
import { checkSite, checkStorm } from '../helpers/sim/platform/site.ts'
import { drawCase, type PlatformCase, plainCase, type Step } from '../helpers/sim/platform/steps.ts'
import { addGenerations } from '../helpers/sim/platform/storm.ts'

t.test('each kind of step keeps the cluster and its writes, twice in a row', async t => {
  const steps: PlatformCase['steps'] = [
    { kind: 'rolling-update', surge: 0.25, unavailable: 0.25, rollbackAfterMs: 3_000 },
    { kind: 'restart', share: 1, swapsAddresses: true },
    { kind: 'short-grace', graceMs: 50 },
    { kind: 'crash-loop', times: 3 },
    { kind: 'lose-zone' },
    { kind: 'change-secret' }
  ]
  for (const step of steps) {
    const { violation, writes } = await runPlatform(plainCase(1, [step, step], { reuseChance: 0.7 }))
    t.equal(violation?.message, undefined, step.kind)
    t.ok(writes > 10)
  }
})

t.test("an autoscaler's day loses no acknowledged write", async t => {
  const scale = (to: number): Step => ({ kind: 'scale', to })
  const peak = Number(process.env['INSTANCES'] ?? 12)
  const night: Step = { kind: 'scale-to-zero', to: 1, afterMs: 10_000 }
  const steps = [scale(12), scale(3), scale(peak), scale(1), night, scale(3)]
  const day = plainCase(1, steps, { instances: 1, isEphemeral: true, namesZones: true })
  const { violation, writes } = await runPlatform(day)
  t.equal(violation?.message, undefined)
  t.ok(writes > 50)
})

t.test('the way to zero and back may be interrupted', async t => {
  const toZero = { kind: 'scale-to-zero', to: 2, afterMs: 0 } as const
  const steps: Step[] = [
    { ...toZero, killAfterMs: 100 },
    { ...toZero, afterMs: 4_000, first: { ms: 1_500, isKilled: true } },
    { ...toZero, afterMs: 4_000, first: { ms: 1_500, isKilled: false } }
  ]
  const { violation } = await runPlatform(plainCase(1, steps, { isEphemeral: true }))
  t.equal(violation?.message, undefined)
})

t.test('an ephemeral node whose disk has survived', async t => {
  const stopped = async (seed: number) => {
    const fleet = new Fleet(plainCase(seed, [], { instances: 1, isEphemeral: true }))
    const instance = await fleet.create(firstRelease)
    const complete = async <T>(promise: Promise<T>): Promise<T> => {
      let isOver = false
      void promise.finally(() => (isOver = true))
      await fleet.cluster.runAsync(120_000, () => isOver)
      return promise
    }
    await fleet.cluster.runAsync(60_000, () => instance.wasReady)
    const ledger = new Ledger(fleet.cluster)
    await fleet.cluster.runAsync(1_000)
    await complete(instance.stop())
    ledger.pause()
    return { fleet, instance, complete, findLosses: () => complete(ledger.check()) }
  }

  t.test('restores the backup, wherever its start is interrupted', async t => {
    let effects = 0
    for (let isKilled = true; isKilled; ) {
      const { fleet, instance, findLosses } = await stopped(1)
      isKilled = false
      instance.start()
      instance.node.dieAfter(++effects, () => (isKilled = true))
      await fleet.cluster.runAsync(60_000, () => isKilled || instance.wasReady)
      if (isKilled) instance.start()
      else instance.node.dieAfter(0, () => {})
      t.ok(await fleet.cluster.runAsync(60_000, () => instance.wasReady))
      t.same(await findLosses(), [])
      t.match(fleet.lines.join('\n'), /this node erases its data/)
    }
    t.ok(effects > 10)
  })

  t.test('waits while the bucket is away', async t => {
    const { fleet, instance, findLosses } = await stopped(2)
    const { clusterId } = instance.node.durable.metadata!
    fleet.suspendBucket(30_000)
    instance.start()
    await fleet.cluster.runAsync(29_000)
    t.match(instance.readiness.reasons[0], /cannot tell whether the backup replaces it/)
    t.equal(instance.node.durable.metadata!.clusterId, clusterId)
    t.ok(await fleet.cluster.runAsync(60_000, () => instance.wasReady))
    t.same(await findLosses(), [])
  })

  for (const [fault, reason] of [
    ['missing', /had a full backup, which is missing/],
    ['altered', /is corrupt/]
  ] as const) {
    t.test(`keeps its data if the full backup is ${fault}`, async t => {
      const { fleet, instance } = await stopped(3)
      const { last } = instance.node.durable
      const { objects } = instance.traits.bucket!
      for (const [name, bytes] of [...objects].filter(([name]) => name.includes('/state/'))) {
        if (fault === 'missing') objects.delete(name)
        else
          objects.set(
            name,
            bytes.map((byte, at) => (at === bytes.length - 6 ? byte ^ 1 : byte))
          )
      }
      instance.start()
      await fleet.cluster.runAsync(60_000)
      t.match(instance.readiness.reasons[0], reason)
      t.same(instance.node.durable.last, last)
    })
  }

  t.test('keeps its data and waits while the location is empty', async t => {
    const { fleet, instance, findLosses } = await stopped(4)
    const { objects } = instance.traits.bucket!
    const { last } = instance.node.durable
    const closed = new Map(objects)
    objects.clear()
    instance.start()
    await fleet.cluster.runAsync(60_000)
    t.match(instance.readiness.reasons[0], /no longer has the backup of cluster/)
    t.same(instance.node.durable.last, last)
    t.equal(objects.size, 0)
    for (const [name, bytes] of closed) objects.set(name, bytes)
    t.ok(await fleet.cluster.runAsync(60_000, () => instance.wasReady))
    t.same(await findLosses(), [])
  })

  t.test('knows that the backup is closed, even if an earlier head arrives late', async t => {
    const { fleet, instance, findLosses } = await stopped(5)
    const { objects } = instance.traits.bucket!
    const [name, bytes] = [...objects].find(([name]) => name.endsWith('/head'))!
    objects.set(name, Buffer.from(JSON.stringify({ ...JSON.parse(Buffer.from(bytes).toString()), isClosed: false })))
    instance.start()
    t.ok(await fleet.cluster.runAsync(10_000, () => instance.wasReady), 'it does not wait for the 12 s of a takeover')
    t.match(fleet.lines.join('\n'), /this node erases its data/)
    t.same(await findLosses(), [])
  })
})

t.test('the last ephemeral voter fails its stop if the bucket stays away', async t => {
  const fleet = new Fleet(plainCase(1, [], { instances: 1, isEphemeral: true }))
  const instance = await fleet.create(firstRelease)
  await fleet.cluster.runAsync(60_000, () => instance.wasReady)
  fleet.suspendBucket(600_000)
  let hasEnded = false
  void instance.stop(300_000).then(() => (hasEnded = true))
  await fleet.cluster.runAsync(300_000, () => hasEnded)
  t.match(fleet.lines.join('\n'), /exits with code 1: the backup may be missing the last writes/)
})

t.test('a survivor names the listed address that it waits for, and an instance there ends the wait', t =>
  checkSite(
    async site => {
      const { fleet } = site
      const first = await Promise.all([1, 2, 3].map(() => site.start()))
      const survivor = first.find(({ node }) => node === fleet.cluster.leader)!
      await site.call(survivor, db => db.put('key', ''))
      for (const other of first) if (other !== survivor) fleet.vanish(other)
      await fleet.create(firstRelease)
      await fleet.pass(30_000)
      const last = await fleet.create(firstRelease)
      t.match(
        fleet.lines.join('\n'),
        `${survivor.node.id}: the majority may only be cut off, since ${last.address} does`
      )
      await site.until('the last instance is ready', () => last.wasReady)
      await site.expect(last, 'key')
    },
    { isListed: true }
  )
)

t.test('with waitForBackup, a cold start is no slower, and writes that arrive together share an upload', async t => {
  const measure = (waitsForCopy: boolean) =>
    checkSite(
      async site => {
        const { world } = site.fleet.cluster
        let uploads = 0
        site.bucket.onRequest = ({ method, key }) => {
          if (method === 'PUT' && key.includes('/log/')) uploads++
          return 100
        }
        await site.stop(await site.start())
        const startedAt = world.now
        const instance = await site.start()
        const startMs = world.now - startedAt
        uploads = 0
        const write = (key: number) => site.call(instance, db => db.put(String(key), ''))
        await Promise.all(Array.from({ length: 20 }, (_, key) => write(key)))
        return { startMs, uploads }
      },
      { waitsForCopy }
    )
  const [usual, waiting] = [await measure(false), await measure(true)]
  t.ok(waiting.startMs < usual.startMs + 1_500, `${waiting.startMs} ms and ${usual.startMs} ms`)
  t.ok(waiting.uploads >= 1 && waiting.uploads <= 4, `${waiting.uploads} uploads`)
})

for (const count of [1, 2, 3]) {
  t.test(`a deploy turns waitForBackup on and off in a cluster of ${count}, under writes`, async t => {
    const losses = await checkSite(async site => {
      const running = [await site.start()]
      while (running.length < count) running.push(await site.start())
      const ledger = new Ledger(site.fleet.cluster)
      for (const waitForBackup of [true, false, true]) {
        for (const old of running.splice(0)) {
          running.push(await site.start({ ...firstRelease, waitForBackup }))
          await site.stop(old)
          await site.call(running.at(-1)!, db => db.put('deployed', ''))
        }
      }
      ledger.pause()
      return ledger.check()
    })
    t.strictSame(losses, [])
  })
}

t.test('with waitForBackup, one instance answers no write while the bucket is away for an hour, and then resumes', t =>
  checkSite(
    async site => {
      const { fleet } = site
      const instance = await site.start()
      const put = (key: string) => site.call(instance, db => db.put(key, ''))
      await put('before')
      fleet.suspendBucket(3_600_000)
      const endsAt = fleet.cluster.world.now + 3_600_000
      await t.rejects(put('at once'), { message: /s3:\/\/simulated/ })
      await fleet.pass(3_000_000)
      await t.rejects(put('later'), { message: /s3:\/\/simulated/, fate: 'not-applied' })
      await fleet.pass(endsAt + 30_000 - fleet.cluster.world.now)
      await put('after')
      fleet.vanish(instance)
      const next = await site.start()
      for (const key of ['before', 'after']) await site.expect(next, key)
    },
    { waitsForCopy: true }
  )
)

t.test('a cold start after 1,000 earlier ones makes at most 1.2 times the requests of the second', async t => {
  const requestsAfter = (generations: number) =>
    checkSite(async site => {
      addGenerations(site.bucket, generations - 1)
      await site.stop(await site.start())
      let requests = 0
      site.bucket.onRequest = () => {
        requests++
        return 0
      }
      const instance = await site.start()
      await site.fleet.pass(1_000)
      await site.stop(instance)
      return requests
    })
  const [second, late] = [await requestsAfter(1), await requestsAfter(1_000)]
  t.ok(late <= 1.2 * second, `${late} and ${second}`)
})

t.test('an instance that hears from no leader after its admission reads only the newest generation', t =>
  checkSite(async site => {
    const { fleet, bucket } = site
    addGenerations(bucket, 50)
    await site.start()
    fleet.cluster.messages.hold = () => true
    const { node } = await fleet.create(firstRelease)
    const records = new Set<string>()
    bucket.onRequest = ({ key }, host) => {
      if (host === node.host && key.startsWith('owner/')) records.add(key)
      return 0
    }
    await fleet.pass(30_000)
    t.same(node.node?.raft.status.membership.members, [], 'it has been admitted, and has no log')
    t.ok(records.size <= 2, `${records.size} records`)
  })
)

t.test('three instances that begin empty accept no write before their first full backup', async t => {
  const events = [{ kind: 'kill', who: 'all', afterMs: 25_000 }] as const
  await t.resolves(checkStorm(events, { instances: 3, stateMs: 40_000 }), 'no fencing token is issued twice')
})

t.test('a seed gives the same run again', async t => {
  const [first, second] = [await runPlatform(drawCase(2, 1)), await runPlatform(drawCase(2, 1))]
  t.ok(first.lines.length > 20)
  t.same(first, second)
})

t.test('a failing case shrinks to the steps that it needs', async t => {
  const found = plainCase(1, [{ kind: 'lose-zone' }, { kind: 'scale', to: 5 }, { kind: 'change-secret' }])
  const run = async ({ steps }: PlatformCase) => {
    const violation = steps.some(({ kind }) => kind === 'scale') ? new Violation('IL1', 'no leader') : null
    return { violation, lines: [], writes: 0, orderlyGapMs: 0, restores: 0, exits: 0 }
  }
  t.same((await shrinkPlatformCase(found, 'IL1', run)).steps, [{ kind: 'scale', to: 5 }])
})
