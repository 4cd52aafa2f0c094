// Effects and timers through failovers, beside tasks that crash their leader, and in a busy process.
import { jsonClient } from '../../../../lib/client/machine/json-client.ts'
import { type JsonMachine, jsonMachine, type TaskContext } from '../../../../lib/deterministic/json-machine.ts'
import { defineMachine, effect, timer } from '../../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { achieved, duration, incidents, type Scenario, type Scenarios } from '../scenario.ts'
import { Load } from '../testbed/load.ts'
import { hour, minute, second, type TaskKind, TaskTestbed } from '../testbed/task-testbed.ts'
import { onTestbed, type Testbed } from '../testbed/testbed.ts'

const payment: TaskKind = { name: 'payment', ms: 3 * second }
const slowPayment: TaskKind = { name: 'payment', ms: 25 * second }
const bulkPayment: TaskKind = { name: 'bulkPayment', ms: 3 * second }
const mail: TaskKind = { name: 'mail', ms: 50 }
const alarm: TaskKind = { name: 'alarm', ms: 0 }
const culprit = (kind: TaskKind, ms = 0): TaskKind => ({ ...kind, ms, isCulprit: true })

export const tasks: Scenarios = {
  'two-failovers': failovers([4, 1], bulkPayment, 100),
  'five-quick-failovers': failovers([4, 1, 1, 1, 1], bulkPayment, 200),
  'ten-failovers': failovers([4, 1, 20, 20, 20, 20, 20, 20, 20, 20], payment, 400),
  'five-pairs-of-failovers': failovers([4, 1, 60, 1, 60, 1, 60, 1, 60, 1], payment, second),
  'failovers-of-slow-effects': failovers([30, 1], slowPayment, 2 * second),
  'culprit-of-same-name': oneCulprit(culprit(payment), payment),
  'culprit-of-other-name': oneCulprit(culprit(mail), payment),
  'culprit-timer': oneCulprit(culprit(alarm), payment),
  'culprit-after-20-s': oneCulprit(culprit(payment, 20 * second), slowPayment),
  'culprits-among-400-effects': hundredCulprits(400, mail),
  'culprits-among-400-timers': hundredCulprits(400, alarm),
  'culprits-among-3000-effects': hundredCulprits(3_000, mail),
  'every-mail-crashes': newCulprits(10 * second, payment),
  'new-culprit-every-5-minutes': newCulprits(5 * minute, mail),

  'killed-leaders': onTestbed({}, async testbed => {
    const { send, mails } = await startMailer(testbed, 3 * second)
    const load = new Load(testbed).arrivals(10, minute, () => send(1))
    for (const ms of [4 * second, second]) {
      await testbed.sleep(ms)
      const { leader } = testbed
      leader.crash('killed')
      leader.start()
      await testbed.until(() => testbed.cluster.leader !== null)
    }
    const before = mails.begun.size
    await testbed.sleep(45 * second)
    const begun = mails.begun.size - before
    await load
    return { 'new mails that begin within 45 s': achieved(begun, 450) }
  }),

  'pairs-of-timers': onTestbed({ roundTripMs: 20 }, async testbed => {
    const state = { begin: timer<number>(), end: timer<number>() }
    const apply = (count: number, { state: { begin, end }, now }: TaskContext<typeof state>): void => {
      for (let key = 0; key < count; key++) for (const each of [begin, end]) each.at(key, new Date(+now + 10 * key))
    }
    const lateMs = new Map<number, number>()
    const end = ({ now, due }: { now: Date; due: Date }, key: number): void => void lateMs.set(key, +now - +due)
    const timers = { begin() {}, end }
    await testbed.start(() => jsonMachine({ apply, query() {}, save() {}, load() {} }, { state, timers }))
    const { propose } = jsonClient<JsonMachine>(await testbed.connectChannel('A'))
    await propose(400)
    const load = new Load(testbed).callers(2, () => propose(0), 15)
    await testbed.until(() => lateMs.size === 400)
    return {
      'lateness of the last timer, ms': duration(lateMs.get(399)!),
      'p90 of calls, ms': duration((await load.stop()).waitMs(0.9), 20)
    }
  }),

  'busy-process': onTestbed({}, async testbed => {
    const { send, mails } = await startMailer(testbed, 50)
    const { env, node } = testbed.leader
    const otherWork = (): void => {
      testbed.cpu.spend(10)
      env!.defer(otherWork)
    }
    env!.defer(otherWork)
    await send(300)
    const firstIndex = node!.applied
    const ms = await testbed.until(() => mails.ended >= 300)
    return {
      'effects at a time': achieved(mails.runningMax, 64),
      'time for 300 effects, ms': duration(ms, 50 * Math.ceil(300 / 64)),
      'log entries': incidents(node!.applied - firstIndex)
    }
  })
}

/** Each leader is lost after about its number of seconds, for a reason that has nothing to do with the tasks. */
function failovers(seconds: readonly number[], kind: TaskKind, everyMs: number): Scenario {
  return seed => {
    const testbed = new TaskTestbed(seed)
    testbed.requestEvery(everyMs, kind)
    for (const each of seconds) {
      testbed.pass(each * (900 + testbed.random.below(200)))
      testbed.failOver()
    }
    testbed.pass(20 * kind.ms)
    return testbed.end(hour)
  }
}

/** About five harmless tasks are running at any time. */
function oneCulprit(kind: TaskKind, harmless: TaskKind): Scenario {
  return seed => {
    const testbed = new TaskTestbed(seed)
    testbed.requestEvery(harmless.ms / 5, harmless)
    testbed.pass(5 * second)
    testbed.request(kind)
    testbed.pass(100 * harmless.ms)
    return testbed.end(4 * hour)
  }
}

function hundredCulprits(count: number, kind: TaskKind): Scenario {
  return seed => {
    const testbed = new TaskTestbed(seed)
    for (let at = 1; at <= count; at++) testbed.request({ ...kind, isCulprit: at % (count / 100) === 0 })
    return testbed.end(8 * hour)
  }
}

function newCulprits(everyMs: number, harmless: TaskKind): Scenario {
  return seed => {
    const testbed = new TaskTestbed(seed)
    testbed.requestEvery(everyMs, culprit(mail))
    testbed.requestEvery(6 * second, harmless)
    testbed.pass(hour)
    return testbed.end(minute)
  }
}

/** Starts a cluster that sends up to 64 mails at a time, each of which takes `ms`. */
async function startMailer(testbed: Testbed, ms: number) {
  const mails = { begun: new Set<string>(), ended: 0, runningMax: 0 }
  const machine = defineMachine({
    state: { mail: effect<number>() },
    commands: {
      send({ state }, count: number) {
        for (let at = 0; at < count; at++) state.mail(at)
      }
    }
  })
  const handler = async (_data: number, { id }: { readonly id: string }): Promise<void> => {
    mails.runningMax = Math.max(mails.runningMax, mails.begun.add(id).size - mails.ended)
    await testbed.sleep(ms, testbed.cluster.world.activeProcess)
    mails.ended++
  }
  await testbed.start(new MachineRelease(machine, { mail: { handler, concurrency: 64 } }))
  const { call } = await testbed.connectMachine<typeof machine>()
  return { send: call.send, mails }
}
