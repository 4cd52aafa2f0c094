// One minute of a cluster whose timer or command blocks each leader that runs it for five seconds.
import { defineMachine, timer } from '../../../lib/machine/machine.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { DefinedScenario } from '../../helpers/sim/defined-scenario.ts'

const seconds = 60

/**
 * Another client calls once a second. The caller of a slow command repeats it every two seconds. With `isKilled`, a
 * health check replaces the blocked process, so the changeset is always lost. Otherwise it may commit late.
 */
export async function surviveSlowRule(kind: 'timer' | 'command', { isKilled = false } = {}): Promise<void> {
  const report = (): void => {
    if (!isKilled) return scene.block(5_000)
    const leader = scene.cluster.leader!
    leader.crash('power')
    scene.cluster.world.after(5_000, null, () => leader.start())
  }
  const machine = defineMachine({
    state: { report: timer() },
    commands: {
      report,
      schedule: ({ state }) => state.report.after('daily', 100),
      cancel: ({ state }) => state.report.cancel('daily'),
      echo: (_context, second: number) => second
    },
    timers: { report }
  })
  const scene = new DefinedScenario(machine, { seed: 2 })
  await scene.elect()
  const [slow, other] = [scene.connect(), scene.connect()]
  const { checks } = scene.cluster
  const firstTerm = checks.term
  if (kind === 'timer') await scene.end(slow.call.schedule())
  const served: Promise<boolean>[] = []
  for (let second = 0; second < seconds; second++) {
    if (kind === 'command' && second % 2 === 0) slow.call.report().catch(() => {})
    served.push(
      other.call.echo(second).then(
        () => true,
        () => false
      )
    )
    await scene.pass(1_000)
  }
  const elections = checks.term - firstTerm
  const count = (await scene.end(Promise.all(served))).filter(Boolean).length
  const figures = `a slow ${kind} has caused ${elections} elections, and ${count} of ${seconds} calls have succeeded`
  check(elections >= 1 && elections <= 6 && count >= 48, 'IE4', () => figures)
  check(
    scene.lines.some(line => line.includes(`the ${kind} report ${isKilled ? 'was running' : 'has blocked'}`)),
    'IE4',
    () => 'no log names the rule'
  )
  await scene.end(other.call.cancel(undefined, { timeout: '20s' }))
  await scene.finish()
}
