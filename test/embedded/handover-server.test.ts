// When an instance stops its node for another one: every size of cluster and every role, against every request.
import { EventEmitter } from 'node:events'
import { t } from 'tap'
import { handoverName } from '../../lib/backup/objects/object-names.ts'
import { jsonBytes } from '../../lib/base/json-bytes.ts'
import type { LinkedServer } from '../../lib/embedded/controlled-server.ts'
import { HandoverServer } from '../../lib/embedded/handover/handover-server.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { MemoryBucket } from '../helpers/sim/object-store.ts'
import { macrotask } from '../helpers/time/arbitrary-event-order.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'
import { reportCases } from '../tools/runner/property-cases.ts'

const clusterId = 'a'.repeat(32)
const machineVersion = 5
const ownInstance = 1

function statusOf(role: string, voters: number, learners: number, ready = true) {
  const members = Array.from({ length: voters + learners }, (_, at) => ({
    id: `n${at + 1}`,
    role: at < voters ? 'voter' : 'learner'
  }))
  return { clusterId, machineVersion, phase: 'serving', role, ready, members }
}

type Status = ReturnType<typeof statusOf>

const soleMember = statusOf('leader', 1, 0)
const statuses = ['leader', 'follower', 'learner'].flatMap(role =>
  [1, 2, 3, 5].flatMap(voters =>
    [0, 1, 2].flatMap(learners => [true, false].map(ready => statusOf(role, voters, learners, ready)))
  )
)
const demands = [{ hasVisitors: true }, { hasVisitors: true, isStarting: true }, { hasVisitors: false }]

/** Whether an idle owner stops its node. The node has the status `later` from the moment at which its workers pause. */
async function stopsNode(request: object, first: Status, later = first): Promise<boolean> {
  const time = new VirtualTime()
  const env = time.env('owner')
  const bucket = new MemoryBucket()
  let status = first
  let hasStopped = false
  const server = Object.assign(new EventEmitter(), {
    status: () => status,
    onEntering: () => {},
    stop: async () => void (hasStopped = true)
  })
  const handover = new HandoverServer(
    {
      env,
      log: silentLog,
      options: { handoverInstance: ownInstance },
      open: () => bucket.reader(env),
      createServer: () => new Promise(() => {}),
      listens: () => true,
      watchVisitors: () => {}
    },
    { server } as unknown as LinkedServer
  )
  const client: Parameters<HandoverServer['serve']>[0] = { onCall: null, leaveCluster: () => {} }
  server.emit('leader', 'n1')
  handover.serve(client)
  client.workerControl!.paused.addEventListener('abort', () => (status = later))
  for (let nonce = 1; nonce <= 5; nonce++) {
    const usual = { cluster: clusterId, instance: ownInstance + 1, nonce, machineVersionMax: machineVersion }
    bucket.objects.set(handoverName, jsonBytes({ ...usual, ...request }))
    time.run(5_000)
    await macrotask()
  }
  return hasStopped
}

t.test('only the sole member of a cluster hands the backup over, also if members join while jobs end', async t => {
  const cases = demands.flatMap(demand =>
    statuses.flatMap(later => [later, soleMember].map(first => ({ demand, first, later })))
  )
  const wrong = []
  for (const { demand, first, later } of cases) {
    const isAlone = later.role === 'leader' && later.members.length === 1
    if ((await stopsNode(demand, first, later)) !== isAlone) wrong.push({ demand, first, later })
  }
  t.strictSame(wrong.slice(0, 3), [])
  reportCases(t, cases.length)
})

t.test('no demand counts if it is for another cluster, from the owner, or from too old a release', async t => {
  const defects = [{ cluster: 'b'.repeat(32) }, { instance: ownInstance }, { machineVersionMax: machineVersion - 1 }]
  for (const demand of demands) {
    for (const defect of defects) t.notOk(await stopsNode({ ...demand, ...defect }, soleMember), JSON.stringify(defect))
    const upgraded = { ...soleMember, machineVersion: machineVersion + 1 }
    t.notOk(await stopsNode(demand, soleMember, upgraded), 'a last job has raised the machine version')
  }
})
