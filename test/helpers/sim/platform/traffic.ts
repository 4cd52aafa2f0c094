// Runs the deploys of one container (`traffic-switches.ts`), whose instances meet only through the bucket.
//
// After each switch of traffic, no visitor waits for more than 10 s or gets an error, whenever SIGTERM comes. Each
// visit is counted exactly once, each switch takes one restore, and no process exits by itself. A crash, faults of the
// bucket and a program that awaits the store before it listens may lengthen the wait, but cause no error either.
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { check, Violation } from '../../../../lib/sim/oracle/violation.ts'
import { Fleet, probeMs } from './fleet.ts'
import { firstRelease, type Instance, type Release } from './instance.ts'
import type { PlatformReport } from './platform.ts'
import type { ShopRecord } from './shop.ts'
import type { PlatformCase } from './steps.ts'
import type { Traffic, TrafficSwitch } from './traffic-switches.ts'

const waitMsMax = 10_000
/** How long an instance waits for an owner that has crashed. */
const silenceMs = 12_000
/** How much longer a visitor may wait if some requests to the bucket are slow. */
const slowRequestsMs = 10_000
/** How much longer a visitor may wait while a worker finishes its mail. */
const mailMs = 2_000
const disorderlySwitches: readonly TrafficSwitch['kind'][] = ['crash', 'failed-starts', 'lost-permission']
/** Long enough for any visitor to be answered, or to give up. */
const settleMs = 31_000
/** An owner that has fallen silent is replaced within this time. */
const takeoverMs = 45_000
const runMsMax = 86_400_000

/** Rejects only for errors that are no violation of an invariant. */
export async function runTraffic(platformCase: PlatformCase, traffic: Traffic): Promise<PlatformReport> {
  const fleet = Object.assign(new Fleet(platformCase), { isCalm: true })
  if (traffic.hasBucketFaults !== true) fleet.bucket!.faultChance = 0
  const { downloadMs = 0 } = traffic
  fleet.bucket!.transferMsOf = ({ method, key }) => (method === 'GET' && key.includes('/state/') ? downloadMs : 0)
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

type Switch<Kind> = Extract<TrafficSwitch, { kind: Kind }>

function expect(isSo: boolean, text: string): void {
  check(isSo, 'IL13', () => text)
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
  /** The counts when the checked part of the current step began. */
  #before = { failed: 0, restores: 0 }
  /** The instances that keep running without visitors, and so must never restore the backup again. */
  readonly #retired: Instance[] = []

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
      if (fleet.shopRecord !== null) await owner.application!.shop!.addMails(20)
      this.#beginChecks()
      owner = await this.#take(step, owner)
      await fleet.awaitTerminated()
      await this.#send(owner, 5_000)
      expect(fleet.exits === 0, 'an instance has exited by itself')
      expect(!this.#retired.some(each => each.hasRestored), 'a retired instance has taken the backup')
      if (fleet.shopRecord !== null) await this.#checkShop(fleet.shopRecord, owner)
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

  async #checkShop(record: ShopRecord, owner: Instance): Promise<void> {
    const { hasBucketFaults = false, switches } = this.#traffic
    await owner.application!.shop!.checkSignUp()
    if (!hasBucketFaults && !switches.some(({ kind }) => disorderlySwitches.includes(kind))) record.checkNoRepeats()
    record.hasIndex = true
  }

  /** Resolves with the instance that serves afterwards. */
  #take(step: TrafficSwitch, old: Instance): Promise<Instance> {
    switch (step.kind) {
      case 'deploy':
        return this.#deploy(step, old)
      case 'rollback':
        return this.#rollBack(step, old)
      case 'smoke-tests':
        return this.#smokeTest(step, old)
      case 'lost-permission':
        return this.#losePermission(step, old)
      case 'split':
        return this.#split(step, old)
      case 'faulty-deploy':
        return this.#deployDefect(step, old)
      case 'three-revisions':
        return this.#deployTwice(step, old)
      case 'crash':
        return this.#crash(step, old)
      case 'cold-start':
        return this.#startCold(step, old)
      case 'failed-starts':
        return this.#failStarts(step, old)
      case 'quiet-loan':
        return this.#lendQuietly(step, old)
      case 'slow-handover':
        return this.#handOverSlowly(step, old)
      case 'long-start':
        return this.#startTooLong(old)
      case 'streams':
        return this.#moveStreams(step, old)
    }
  }

  async #deploy({ idleMs, sigtermAfterMs }: Switch<'deploy'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const next = await this.#startBeside(old)
    // Without an idle time, neither the switch nor SIGTERM waits for the visitors that the start has held up.
    const isEarly = this.#traffic.startMs !== undefined && idleMs === 0
    if (!isEarly) {
      await this.#settleStart(old)
      await this.#send(old, idleMs)
    }
    if (sigtermAfterMs < 0) {
      fleet.terminate([old])
      await fleet.pass(-sigtermAfterMs)
    } else fleet.cluster.world.after(sigtermAfterMs, null, () => fleet.terminate([old]))
    await this.#send(next, Math.max(settleMs, sigtermAfterMs + 1))
    if (isEarly) this.#expectServed(3, this.#startWaitMsMax)
    else this.#expectServed(1)
    this.waitsMs.push(this.#longestWaitMs)
    return next
  }

  async #rollBack({ ms }: Switch<'rollback'>, old: Instance): Promise<Instance> {
    const next = await this.#startAndSettle(old)
    await this.#send(next, ms)
    await this.#send(old, settleMs)
    this.#expectServed(2)
    this.#fleet.terminate([next])
    return old
  }

  async #smokeTest({ count }: Switch<'smoke-tests'>, old: Instance): Promise<Instance> {
    const next = await this.#startAndSettle(old)
    for (let left = count; left > 0; left--)
      for (const each of [next, old]) await Promise.all([this.#visit(each), this.#fleet.pass(waitMsMax)])
    await this.#send(next, settleMs)
    this.#expectServed(2 * count + 1)
    this.#fleet.terminate([old])
    return next
  }

  async #losePermission({ part, ms }: Switch<'lost-permission'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const next = await this.#startAndSettle(old)
    // The mails of a shop can overrun the short log. That takes a full backup, which only a listing can confirm.
    if (part === 'listings' && fleet.shopRecord !== null) await fleet.pass(settleMs)
    fleet.isCalm = false
    fleet.bucket!.refusedParts.set(old.node.host, part)
    await fleet.pass(ms)
    await this.#send(next, takeoverMs)
    await fleet.pass(settleMs)
    const lost = this.#failed
    await this.#send(next, settleMs)
    await fleet.pass(settleMs)
    expect(this.#failed === lost, `an owner whose ${part} are refused keeps the backup`)
    fleet.vanish(old)
    fleet.isCalm = true
    return next
  }

  async #split({ ms, everyMs }: Switch<'split'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const next = await this.#startAndSettle(old)
    await Promise.all([old, next].map(each => this.#send(each, ms, 2 * everyMs)))
    // Each instance waits for 2 s before its first three handovers, and then four times as long each time.
    const handoversMax = 2 * (2 + Math.ceil(Math.log(ms / 2_000) / Math.log(4)))
    const restores = fleet.restores - this.#before.restores
    expect(restores <= handoversMax, `the instances have taken the backup ${restores} times`)
    await fleet.pass(settleMs)
    fleet.terminate([old])
    await fleet.awaitTerminated()
    await this.#visit(next)
    return next
  }

  async #deployDefect({ defect }: Switch<'faulty-deploy'>, old: Instance): Promise<Instance> {
    const next = await this.#start({
      ...firstRelease,
      ...(defect === 'secret' ? { secret: 'another secret' } : { defect })
    })
    const { handovers } = old.application!
    await this.#send(next, 15_000)
    await this.#fleet.pass(settleMs)
    expect(old.application!.handovers === handovers, `the backup was handed to an instance with a wrong ${defect}`)
    this.#fleet.terminate([next])
    return old
  }

  async #deployTwice({ hasStrayVisitor }: Switch<'three-revisions'>, old: Instance): Promise<Instance> {
    const [second, third] = [await this.#startAndSettle(old), await this.#startAndSettle(old)]
    await this.#send(second, settleMs)
    this.#expectServed(1)
    // This visitor gets an error, because the owner has visitors too. Background calls beside its request count as
    // visits, and so prolong the demand by up to 5 s.
    if (hasStrayVisitor) await Promise.all([this.#visit(old), this.#send(second, settleMs + 5_000)])
    this.#beginChecks()
    await this.#send(third, settleMs)
    this.#expectServed(1)
    for (const each of [old, second]) each.hasRestored = false
    this.#retired.push(old, second)
    return third
  }

  async #crash({ who, ms }: Switch<'crash'>, old: Instance): Promise<Instance> {
    const next = await this.#startAndSettle(old)
    const [victim, survivor] = who === 'old' ? [old, next] : [next, old]
    await this.#send(victim, ms)
    this.#fleet.vanish(victim)
    // The visitors that the victim was answering are lost with it.
    await this.#fleet.pass(1)
    this.#beginChecks()
    await this.#send(survivor, settleMs)
    this.#expectServed(1, silenceMs + waitMsMax)
    return survivor
  }

  async #startCold({ ms }: Switch<'cold-start'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    fleet.terminate([old])
    await fleet.awaitTerminated()
    await fleet.pass(ms)
    const next = await this.#start(firstRelease)
    await this.#visit(next)
    this.#expectServed(1)
    return next
  }

  async #failStarts({ count, isMended = false }: Switch<'failed-starts'>, old: Instance): Promise<Instance> {
    for (let left = count; left > 0; left--) {
      const next = await this.#fleet.create({ ...firstRelease, startMs: settleMs })
      await this.#sendUntil(old, 'the new instance gets the backup for its start', () => next.wasReady)
      this.#fleet.vanish(next)
      if (this.#traffic.hasBucketFaults !== true)
        this.#loadPage(old).catch((error: Error) => this.#fleet.cluster.fail(error))
    }
    const mended = isMended ? await this.#startBeside(old, 0) : null
    await this.#send(old, settleMs)
    this.#expectServed(2 * (count + Number(isMended)), silenceMs + waitMsMax)
    if (mended !== null) this.#fleet.terminate([mended])
    return old
  }

  /** A visitor who has waited for a loan makes a second call, which must not have to wait for the next loan. */
  async #loadPage(lender: Instance): Promise<void> {
    const { handovers } = lender.application!
    await this.#visit(lender)
    await this.#fleet.pass(3_000)
    await this.#visit(lender)
    expect(lender.application!.handovers === handovers, 'a visitor has waited for two loans')
  }

  async #startTooLong(old: Instance): Promise<Instance> {
    const next = await this.#fleet.create({ ...firstRelease, startMs: 3 * settleMs })
    await this.#send(old, settleMs)
    const [failure] = await Promise.all([next.application!.migrate().catch(String), this.#send(old, settleMs)])
    expect(/timed out.*loan of the backup has ended/.test(failure ?? ''), `a call after the loan ends with: ${failure}`)
    this.#expectServed(2, settleMs)
    this.#fleet.vanish(next)
    return old
  }

  async #handOverSlowly({ ms }: Switch<'slow-handover'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const { handovers } = old.application!
    const stream = old.application!.watch('stream')
    const next = await this.#startAndSettle(old)
    const { transferMsOf } = fleet.bucket!
    const hasBegun = (): boolean => old.application!.handovers > handovers
    fleet.bucket!.transferMsOf = () => (hasBegun() ? ms : 0)
    await this.#sendUntil(next, 'the handover begins', hasBegun)
    expect(stream.error !== null, 'a stream stays open until the last upload has ended')
    fleet.bucket!.transferMsOf = transferMsOf
    await this.#send(next, settleMs)
    fleet.terminate([old])
    return next
  }

  async #lendQuietly(step: Switch<'quiet-loan'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    await fleet.pass(waitMsMax)
    const next = await fleet.create({ ...firstRelease, startMs: 0 })
    await fleet.pass(settleMs)
    expect(next.application?.listens === true, 'the new instance does not start')
    if (step.survivor === 'new') await this.#send(old, settleMs)
    const [owner, survivor] = step.survivor === 'new' ? [old, next] : [next, old]
    await fleet.pass(waitMsMax)
    survivor.hasRestored = false
    fleet.terminate([owner])
    await fleet.pass(settleMs)
    expect(survivor.hasRestored, 'after a loan, the only instance leaves its jobs and mirrors waiting for a visitor')
    return survivor
  }

  async #moveStreams({ readsFirst }: Switch<'streams'>, old: Instance): Promise<Instance> {
    const fleet = this.#fleet
    const purpose = readsFirst ? 'stream after a read' : 'stream'
    const background = old.application!.watch('background')
    await fleet.pass(1)
    let stream = old.application!.watch(purpose)
    const next = await this.#startAndSettle(old)
    for (const instance of [next, old]) {
      const left = stream
      expect(left.error === null, `a stream has ended on the instance with the visitors: ${left.error?.message}`)
      stream = instance.application!.watch(purpose)
      await fleet.pass(settleMs)
      expect(stream.isReady, 'a stream does not get the backup')
      expect(left.error?.message.includes('backup') === true, 'a stream stays silent after the handover')
      expect((left.error as StrettoError).fate === 'not-applied', 'the error of a stream has the wrong fate')
      await Promise.all([this.#visit(instance), fleet.pass(waitMsMax)])
      expect(stream.visits === Math.max(...this.counted), 'a stream has missed a visit')
    }
    expect(background.visits === stream.visits, 'a watch in the background does not continue after a rollback')
    this.#expectServed(2)
    fleet.terminate([next])
    return old
  }

  #beginChecks(): void {
    this.#before = { failed: this.#failed, restores: this.#fleet.restores }
    this.#longestWaitMs = 0
  }

  #expectServed(restoresMax: number, msMax = waitMsMax): void {
    const failed = this.#failed - this.#before.failed
    const restores = this.#fleet.restores - this.#before.restores
    const slowMs = this.#traffic.hasBucketFaults === true ? slowRequestsMs : 0
    const jobsMs = this.#fleet.shopRecord === null ? 0 : mailMs
    expect(failed === 0, `${failed} visitors have got an error`)
    expect(
      this.#longestWaitMs <= msMax + slowMs + jobsMs,
      `a visitor has waited for ${Math.round(this.#longestWaitMs)} ms`
    )
    expect(restores <= restoresMax, `the step has taken ${restores} restores`)
  }

  /** A visitor may wait for two handovers, and for the start of the program between them. */
  get #startWaitMsMax(): number {
    return 1.5 * waitMsMax + this.#traffic.startMs! + 2 * (this.#traffic.downloadMs ?? 0)
  }

  /** Resolves when a program that listens first passes its health check. */
  async #start(release: Release): Promise<Instance> {
    const instance = await this.#fleet.create(release)
    while (instance.application === undefined) await this.#fleet.pass(probeMs)
    return instance
  }

  /** Resolves when the next revision passes its health check. The old one has the visitors meanwhile. */
  async #startBeside(old: Instance, startMs = this.#traffic.startMs): Promise<Instance> {
    const next = await this.#fleet.create({ ...firstRelease, startMs })
    await this.#sendUntil(old, 'the new instance listens', () => next.application?.listens === true)
    return next
  }

  /** If the new instance has needed the backup for its start, the old one must get it back for its visitors. */
  async #settleStart(old: Instance): Promise<void> {
    if (this.#traffic.startMs === undefined) return
    await this.#send(old, settleMs)
    this.#expectServed(2, this.#startWaitMsMax)
    this.#beginChecks()
  }

  async #startAndSettle(old: Instance): Promise<Instance> {
    const next = await this.#startBeside(old)
    await this.#settleStart(old)
    return next
  }

  async #sendUntil(instance: Instance, text: string, isSo: () => boolean): Promise<void> {
    const { world } = this.#fleet.cluster
    for (const since = world.now; !isSo(); await this.#send(instance, 1))
      expect(world.now - since < settleMs, `it takes too long until ${text}`)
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
