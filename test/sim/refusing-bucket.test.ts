// A small ephemeral cluster cannot serve without its bucket. Whoever asks it then learns the reason of the bucket.
import { t } from 'tap'
import type { StrettoError } from '../../lib/base/errors/errors.ts'
import { Client } from '../../lib/client/kv-client.ts'
import { SimulatedCaller } from '../../lib/sim/workload/workload.ts'
import type { SimBucket } from '../helpers/sim/object-store.ts'
import { Fleet } from '../helpers/sim/platform/fleet.ts'
import { firstRelease, type Instance } from '../helpers/sim/platform/instance.ts'
import { plainCase } from '../helpers/sim/platform/steps.ts'

interface Fault {
  readonly begin: (bucket: SimBucket, instances: readonly Instance[]) => void
  readonly reason: RegExp
}

const faults = {
  refusal: {
    begin: (bucket, instances) => {
      for (const { node } of instances) bucket.refusedHosts.add(node.host)
    },
    reason: /s3:\/\/simulated.*InvalidAccessKeyId/
  },
  silence: { begin: bucket => void (bucket.hangChance = 1), reason: /s3:\/\/simulated/ }
} satisfies Record<string, Fault>

/** A voter and a learner, and a client that knows only the address of each. */
async function smallCluster(waitsForCopy: boolean) {
  const fleet = new Fleet(plainCase(1, [], { isEphemeral: true, waitsForCopy }))
  const bucket = Object.assign(fleet.bucket!, { faultChance: 0 })
  const instances: Instance[] = []
  while (instances.length < 2) {
    const instance = await fleet.create(firstRelease)
    instances.push(instance)
    await fleet.cluster.runAsync(60_000, () => instance.wasReady)
  }
  const clients = instances.map(
    ({ address }, at) => new Client(new SimulatedCaller(fleet.cluster, at + 1).parts, [`ws://${address}`], {})
  )
  await fleet.complete(Promise.all(clients.map(db => db.put('key', 'before'))), 10_000)
  /** The errors of the calls that fail. */
  const errorsOf = async (calls: readonly Promise<unknown>[]): Promise<StrettoError[]> => {
    const results = await fleet.complete(Promise.allSettled(calls), 60_000)
    return results.flatMap(result => (result.status === 'rejected' ? [result.reason as StrettoError] : []))
  }
  return { fleet, bucket, instances, clients, errorsOf }
}

function unexplained(errors: readonly StrettoError[], reason: RegExp): string[] {
  return [...new Set(errors.map(({ message }) => message))].filter(message => !reason.test(message))
}

for (const [name, { begin, reason }] of Object.entries<Fault>(faults)) {
  for (const waitsForCopy of [false, true]) {
    t.test(`each call names the ${name} of the bucket, ${waitsForCopy ? 'with' : 'without'} waitForBackup`, async t => {
      const { fleet, bucket, instances, clients, errorsOf } = await smallCluster(waitsForCopy)
      begin(bucket, instances)
      await fleet.cluster.runAsync(12_000)
      for (const { readiness } of instances) t.match(readiness, { ready: false, reasons: [reason] })

      const calls = clients.flatMap(db => [
        db.get('key'),
        db.get('key', { consistency: 'lease' }),
        db.lock('job'),
        db.cluster.members(),
        ...Array.from({ length: 200 }, (_, at) => (at % 2 === 0 ? db.put('key', 'during') : db.get('key')))
      ])
      const errors = await errorsOf(calls)
      t.equal(errors.length, calls.length)
      t.same(unexplained(errors, reason), [])
      t.same(new Set(errors.map(({ code }) => code)), new Set(['TIMED_OUT']))

      const terms = { consistency: 'linearizable', leastIndex: 0, timeoutMs: 1_000, until: null } as const
      const ownReads = instances.map(
        ({ node }) => new Promise((_, reject) => node.node!.read(terms, error => reject(error)))
      )
      t.same(unexplained(await errorsOf(ownReads), reason), [], 'also a read that the node makes itself')
      t.notMatch(fleet.lines.join('\n'), /no leader confirmed|is not up to date: with fewer than three voters/)

      bucket.refusedHosts.clear()
      bucket.hangChance = 0
      await fleet.cluster.runAsync(90_000, () => instances.every(({ readiness }) => readiness.ready))
      t.equal((await fleet.complete(clients[0]!.get('key'), 10_000))?.value, 'before', 'no refused write was applied')
    })
  }

  t.test(`a write that waits for its upload names the ${name}, and may still be applied`, async t => {
    const { fleet, bucket, instances, clients, errorsOf } = await smallCluster(true)
    begin(bucket, instances)
    // Until the lease ends, silence cannot be told from a slow upload, which must not be given up.
    const timeout = name === 'silence' ? 15_000 : 5_000
    const errors = await errorsOf(clients.map(db => db.increment('count', 1, { timeout })))
    t.match(errors, [{ fate: 'unknown' }, { fate: 'unknown' }])
    t.same(unexplained(errors, /s3:\/\/simulated/), [])

    bucket.refusedHosts.clear()
    bucket.hangChance = 0
    const { value } = await fleet.complete(clients[0]!.increment('count', 1, { timeout: 60_000 }), 60_000)
    t.equal(value, 3, 'each of them was applied once')
  })

  t.test(`calls that pile up during a ${name} are not blamed for an overload when it ends`, async t => {
    const { fleet, bucket, instances, clients, errorsOf } = await smallCluster(true)
    begin(bucket, instances)
    const calls: Promise<unknown>[] = []
    for (let step = 0; step < 150; step++) {
      if (step === 100) {
        bucket.refusedHosts.clear()
        bucket.hangChance = 0
      }
      for (let count = 0; count < 5; count++) calls.push(clients[0]!.put('key', 'during', { timeout: 30_000 }))
      for (const call of calls.slice(-5)) call.catch(() => {})
      await fleet.cluster.runAsync(250)
    }
    t.same(unexplained(await errorsOf(calls), /s3:\/\/simulated/), [])
  })
}

t.test('a node that asks for admission says why the cluster cannot admit it', async t => {
  for (const waitsForCopy of [false, true]) {
    const { fleet, bucket } = await smallCluster(waitsForCopy)
    bucket.isAway = true
    await fleet.cluster.runAsync(12_000)
    const newcomer = await fleet.create(firstRelease)
    await fleet.cluster.runAsync(15_000)
    for (let look = 0; look < 10; look++) {
      t.match(newcomer.readiness.reasons, [/^waiting to be admitted.*s3:\/\/simulated.*SlowDown/])
      await fleet.cluster.runAsync(3_000)
    }
    t.match(newcomer.node.supervisor!.reasonsForClients.join('; '), /s3:\/\/simulated.*SlowDown/, 'also to its clients')
  }
})

t.test('a change of members that waits for its upload names the bucket', async t => {
  const { bucket, instances, clients, errorsOf } = await smallCluster(true)
  bucket.onRequest = ({ method, key }) => (method === 'PUT' && key.includes('/log/') ? 600_000 : 0)
  const errors = await errorsOf([clients[0]!.cluster.removeMember(instances[1]!.node.id, { timeout: 15_000 })])
  t.match(errors, [{ fate: 'unknown', message: /s3:\/\/simulated/ }])
})

t.test('three voters refuse nothing while the bucket is away', async t => {
  const fleet = new Fleet(plainCase(1, [], { isEphemeral: true, waitsForCopy: true }))
  const instances = await Promise.all([1, 2, 3].map(() => fleet.create(firstRelease)))
  await fleet.cluster.runAsync(90_000, () => fleet.cluster.leader?.node?.raft.status.membership.voters.length === 3)
  await fleet.cluster.runAsync(5_000)
  fleet.suspendBucket(60_000)
  const db = new Client(new SimulatedCaller(fleet.cluster, 1).parts, [`ws://${instances[0]!.address}`], {})
  await fleet.complete(db.increment('count'), 10_000)
  await fleet.cluster.runAsync(20_000)
  t.equal((await fleet.complete(db.increment('count'), 10_000)).value, 2)
  t.same(
    instances.map(({ readiness }) => readiness.ready),
    [true, true, true]
  )
})

t.test('a write whose upload is merely slow is answered', async t => {
  const { fleet, bucket, clients } = await smallCluster(true)
  bucket.onRequest = ({ method, key }) => (method === 'PUT' && key.includes('/log/') ? 6_000 : 0)
  t.match(await fleet.complete(clients[0]!.increment('count', 1, { timeout: 30_000 }), 60_000), { value: 1 })
})
