// The commands that 0.8.0 cannot serve name that release as the cause, and give up no restore point.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from 'tap'
import { freePorts } from '../../../../bin/support/cluster/local-cluster.ts'
import * as present from '../../../../lib/embedded/embed.ts'
import * as presentMachines from '../../../../lib/machine/machine.ts'
import { silentLog } from '../../../../lib/node/run/log.ts'
import { runCommand } from '../../../helpers/cluster/run-command.ts'
import { filesWith } from '../../../helpers/files-with.ts'
import { until } from '../../../helpers/time/awaited.ts'
import { releasedProgram, releaseNamed } from '../released-program.ts'

const program = await releasedProgram(releaseNamed('fa6d07f5'))
const released = await program.loadEntry<typeof present>('./node')
const releasedMachines = await program.loadEntry<typeof presentMachines>('./machine')

function machineOf({ defineMachine, timer }: typeof presentMachines) {
  return defineMachine({
    state: { alarm: timer() },
    commands: { set: ({ state }, key: string) => state.alarm.after(key, '1h') },
    timers: { alarm() {} }
  })
}

t.test('an erasure fails with a leader or a member of 0.8.0, and succeeds after the upgrade', async t => {
  const directory = t.testdir({ backup: {} })
  const backup = join(directory, 'backup')
  const [first, second] = (await freePorts(2)).map((port, at) => ({
    id: `n${at + 1}`,
    listen: `127.0.0.1:${port}`,
    dataDir: join(directory, `n${at + 1}`),
    backupTo: pathToFileURL(backup).href,
    peerSecret: 's'.repeat(32),
    ballast: '0',
    log: silentLog
  }))
  const joining = { ...second!, join: [first!.listen], learner: true }
  const run = (line: string) => runCommand([...line.split(' '), '--timeout', '60s', '--endpoints', first!.listen])
  const erase = 'compact --physical --prune-backup'
  let leader = await released.startNode({ ...first!, machine: machineOf(releasedMachines) })
  let learner = await released.startNode({ ...joining, machine: machineOf(releasedMachines) })
  t.teardown(() => Promise.all([leader.stop(), learner.stop()]))
  await learner.ready()
  await run('call set "PERSONAL"')
  t.match(await run('machine show'), { code: 0, out: /"hasFailingTasks":false}/ }, 'the counts are unknown')
  await run('machine cancel timer alarm "PERSONAL"')
  await until('the backup', () => filesWith(backup, 'PERSONAL').length > 0)
  for (const line of [erase, 'machine retry timer alarm'])
    t.match(await run(line), { code: 1, err: /the leader runs stretto 0\.8\.0/ }, line)

  await leader.stop()
  leader = await present.startNode({ ...first!, machine: machineOf(presentMachines) })
  await leader.ready()
  t.match(await run(erase), { code: 1, err: /n2 at \S+ runs a release that cannot erase/ })
  t.not(filesWith(backup, 'PERSONAL').length, 0)

  await learner.stop()
  learner = await present.startNode({ ...joining, machine: machineOf(presentMachines) })
  await learner.ready()
  t.match(await run(erase), { code: 0 })
  t.strictSame(filesWith(directory, 'PERSONAL'), [])
})
