// Runs the deploys of one container (`traffic-switches.ts`), whose instances meet only through the bucket.
//
// After each switch of traffic, no visitor waits for more than 10 s or gets an error, whenever SIGTERM comes. Each
// visit is counted exactly once, each switch takes one restore, and no process exits by itself.
import { StrettoError } from '../../../../lib/base/errors.ts'
import { check, Violation } from '../../../../lib/sim/oracle/violation.ts'
import { Fleet, probeMs } from './fleet.ts'
import { firstRelease, type Instance, type Release } from './instance.ts'
import type { PlatformReport } from './platform.ts'
import type { PlatformCase } from './steps.ts'
import type { Traffic, TrafficSwitch } from './traffic-switches.ts'

const waitMsMax = 10_000
/** Long enough for any visitor to be answered, or to give up. */
const settleMs = 31_000
/** An owner that has fallen silent is replaced within this time. */
const takeoverMs = 45_000
const runMsMax = 86_400_000

/** Rejects only for errors that are no violation of an invariant. */
export async function runTraffic(platformCase: PlatformCase, traffic: Traffic): Promise<PlatformReport> {
  const fleet = Object.assign(new Fleet(platformCase), { isCalm: true })
  // The time that a visitor waits would otherwise be that of the slowest requests.
  fleet.bucket!.faultChance = 0
  if (!traffic.hasBackgroundWork) fleet.recordWrite = null
  const run = new TrafficRun(fleet, traffic)
  let violation: Violation | null = null
  try {
    await fleet.complete(run.play(), runMsMax)
  } catch (error) {
    if (!(error instanceof Violation)) throw error
    violation = error
  }
  const { lines, restores, exits } = fleet
  return { violation, lines, writes: run.counted.size, orderlyGapMs: 0, restores, exits, switchWaitsMs: run.waitsMs }
}

class TrafficRun {
  /** The numbers that the visitors have got. */
  readonly counted = new Set<number>()
  /** The longest wait of each deploy. */
  readonly waitsMs: number[] = []
  readonly #fleet: Fleet
  readonly #traffic: Traffic
  /** The visits that have failed, and may have been counted all the same. */
  #failed = 0
  #longestWaitMs = 0

  constructor(fleet: Fleet, traffic: Traffic) {
    this.#fleet = fleet
    this.#traffic = traffic
  }

  async play(): Promise<void> {
    const fleet = this.#fleet
    let owner = await this.#start(firstRelease)
    await this.#send(owner, 5_000)
    for (const step of this.#traffic.switches) {
      fleet.log(`step: ${JSON.stringify(step)}`)
      owner = await this.#take(step, owner)
      await fleet.awaitTerminated()
      await this.#send(owner, 5_000)
      check(fleet.exits === 0, 'IL13', () => 'an instance has exited by itself')
    }
    await fleet.pass(settleMs)
    const last = await owner.application!.visit()
    const isExact = last > this.counted.size && last <= this.counted.size + this.#failed + 1
    check(
      isExact,
      'ID9',
      () => `${last - 1} visits are counted, after ${this.counted.size} answers and ${this.#failed} errors`
    )
  }

  /** Resolves with the instance that serves afterwards. */
  async #take(step: TrafficSwitch, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const { restores } = fleet
    const failed = this.#failed
    const expect = (isSo: boolean, text: string): void => check(isSo, 'IL13', () => text)
    const expectServed = (restoresMax: number, msMax: number): void => {
      expect(this.#failed === failed, `${this.#failed - failed} visitors have got an error`)
      expect(this.#longestWaitMs <= msMax, `a visitor has waited for ${Math.round(this.#longestWaitMs)} ms`)
      expect(fleet.restores - restores <= restoresMax, `the step has taken ${fleet.restores - restores} restores`)
    }
    this.#longestWaitMs = 0
    if (step.kind === 'faulty-deploy') {
      const { defect } = step
      const next = await this.#start(
        defect === 'secret' ? { ...firstRelease, secret: 'another secret' } : { ...firstRelease, defect }
      )
      const { handovers } = old.application!
      await this.#send(next, 15_000)
      await fleet.pass(settleMs)
      expect(old.application!.handovers === handovers, `the backup was handed to an instance with a wrong ${defect}`)
      fleet.terminate([next])
      return old
    }
    const next = await this.#start(firstRelease)
    if (step.kind === 'rollback') {
      await this.#send(next, step.ms)
      await this.#send(old, settleMs)
      expectServed(2, waitMsMax)
      fleet.terminate([next])
      return old
    }
    if (step.kind === 'smoke-tests') {
      for (let left = step.count; left > 0; left--)
        for (const each of [next, old]) await Promise.all([this.#send(each, 1), fleet.pass(waitMsMax)])
      await this.#send(next, settleMs)
      expectServed(2 * step.count + 1, waitMsMax)
      fleet.terminate([old])
      return next
    }
    if (step.kind === 'lost-permission') {
      fleet.isCalm = false
      fleet.bucket!.refusedParts.set(old.node.host, step.part)
      await fleet.pass(step.ms)
      await this.#send(next, takeoverMs)
      await fleet.pass(settleMs)
      const lost = this.#failed
      await this.#send(next, settleMs)
      await fleet.pass(settleMs)
      expect(this.#failed === lost, `an owner whose ${step.part} are refused keeps the backup`)
      fleet.vanish(old)
      fleet.isCalm = true
      return next
    }
    if (step.kind === 'split') {
      await Promise.all([old, next].map(each => this.#send(each, step.ms, 2 * step.everyMs)))
      // Each instance waits for 2 s before its first three handovers, and then four times as long each time.
      const handoversMax = 2 * (2 + Math.ceil(Math.log(step.ms / 2_000) / Math.log(4)))
      expect(
        fleet.restores - restores <= handoversMax,
        `the instances have taken the backup ${fleet.restores - restores} times`
      )
      await fleet.pass(settleMs)
      fleet.terminate([old])
      return next
    }
    await this.#send(old, step.idleMs)
    if (step.sigtermAfterMs < 0) {
      fleet.terminate([old])
      await fleet.pass(-step.sigtermAfterMs)
    } else fleet.cluster.world.after(step.sigtermAfterMs, null, () => fleet.terminate([old]))
    await this.#send(next, Math.max(settleMs, step.sigtermAfterMs + 1))
    expectServed(1, waitMsMax)
    this.waitsMs.push(this.#longestWaitMs)
    return next
  }

  /** Resolves when the instance passes its health check, which does not depend on the store. */
  async #start(release: Release): Promise<Instance> {
    const instance = await this.#fleet.create(release)
    while (instance.application === undefined) await this.#fleet.pass(probeMs)
    return instance
  }

  /** Sends visitors for `ms`, and does not wait for their answers. */
  async #send(instance: Instance, ms: number, pauseMsMax = this.#traffic.pauseMsMax): Promise<void> {
    const fleet = this.#fleet
    const { world } = fleet.cluster
    for (const until = world.now + ms; world.now < until; await fleet.pass(1 + fleet.random.below(pauseMsMax)))
      this.#visit(instance).catch((error: Error) => fleet.cluster.fail(error))
  }

  async #visit({ application }: Instance): Promise<void> {
    const { world } = this.#fleet.cluster
    const sentAt = world.now
    // A visitor of a process that dies gets no answer.
    const number = await Promise.race([application!.visit(), application!.exited]).catch((error: unknown) => {
      if (!(error instanceof StrettoError)) throw error
    })
    if (number === undefined) return void this.#failed++
    check(!this.counted.has(number), 'ID9', () => `two visitors have got the number ${number}`)
    this.counted.add(number)
    this.#longestWaitMs = Math.max(this.#longestWaitMs, world.now - sentAt)
  }
}
