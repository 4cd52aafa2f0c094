// A platform that deploys, scales and disturbs a simulated cluster while clients write. Nobody types a command, except
// one `stretto init` where the instances wait for it. After each step the platform checks what its operators expect.

import { criticalZonesOf } from '../../../../lib/cluster/build-status.ts'
import { isVoter } from '../../../../lib/raft/membership.ts'
import { nodeIdOf } from '../../../../lib/raft/types.ts'
import { check, Violation } from '../../../../lib/sim/oracle/violation.ts'
import { Fleet, probeMs, zoneName, zones } from './fleet.ts'
import { type Defect, firstRelease, type Instance, type Release } from './instance.ts'
import { Ledger } from './ledger.ts'
import type { Shop, ShopRecord } from './shop.ts'
import type { PlatformCase, Step } from './steps.ts'
import { runStorm } from './storm.ts'
import { runTraffic } from './traffic.ts'

export interface PlatformReport {
  readonly violation: Violation | null
  readonly lines: readonly string[]
  /** Acknowledged writes. */
  readonly writes: number
  /** The longest time without an acknowledged write in the steps whose stops were all orderly. */
  readonly orderlyGapMs: number
  readonly restores: number
  /** The processes that have exited by themselves. */
  readonly exits: number
  /** How long the visitors have waited after each switch of traffic. */
  readonly switchWaitsMs?: readonly number[]
}

/** Instances are ready, and the votes are where they belong, within this time. */
const settleMsMax = 60_000
/** All instances are ready so soon after a partition, also those that have started inside it. */
const healedMsMax = 15_000
const stepMsMax = 600_000
/**
 * So long nothing is written at most while every stop is orderly. It includes the 300 ms for which the writers rest.
 */
const orderlyGapMsMax = 2_500
/** Below three voters a write may wait for the bucket, and a request that is slow is repeated after this time. */
const repeatedAfterMs = 2_000
const noticedMsMax = 5_000
/** A write is in the continuous backup after this time, even if the bucket is slow. */
const uploadedMsMax = 15_000
/** A node that has seen a write of the backup's owner waits for so long a silence before it takes over. */
const takeoverMsMax = 60_000
const farZone = 100
const orderlySteps: readonly Step['kind'][] = ['rolling-update', 'blue-green', 'scale', 'change-secret']

/** Rejects only for errors that are no violation of an invariant. */
export function runPlatform(platformCase: PlatformCase): Promise<PlatformReport> {
  const { storm, traffic } = platformCase
  if (traffic !== undefined) return runTraffic(platformCase, traffic)
  return storm === undefined ? new Platform(platformCase).run() : runStorm(platformCase, storm)
}

/** Leaves out one step after the other, for as long as the case breaks the same invariant. */
export async function shrinkPlatformCase(
  found: PlatformCase,
  invariant: string,
  run = runPlatform
): Promise<PlatformCase> {
  let smallest = found
  for (let at = found.steps.length - 1; at >= 0; at--) {
    const smaller = { ...smallest, steps: smallest.steps.toSpliced(at, 1) }
    if ((await run(smaller)).violation?.invariant === invariant) smallest = smaller
  }
  for (let at = (found.storm?.events.length ?? 0) - 1; at >= 0; at--) {
    const smaller = { ...smallest, storm: { ...found.storm!, events: smallest.storm!.events.toSpliced(at, 1) } }
    if ((await run(smaller)).violation?.invariant === invariant) smallest = smaller
  }
  for (let at = (found.traffic?.switches.length ?? 0) - 1; at >= 0; at--) {
    const switches = smallest.traffic!.switches.toSpliced(at, 1)
    const smaller = { ...smallest, traffic: { ...found.traffic!, switches } }
    if ((await run(smaller)).violation?.invariant === invariant) smallest = smaller
  }
  return smallest
}

class Platform {
  readonly #case: PlatformCase
  readonly #fleet: Fleet
  #release: Release
  /** The wanted number of instances. */
  #size: number
  #unusedZone = zones

  constructor(platformCase: PlatformCase) {
    this.#case = platformCase
    this.#fleet = Object.assign(new Fleet(platformCase), { isCalm: true })
    this.#release = { ...firstRelease, waitForInit: platformCase.waitForInit }
    this.#size = platformCase.instances
  }

  async run(): Promise<PlatformReport> {
    const fleet = this.#fleet
    let ledger: Ledger | null = null
    let orderlyGapMs = 0
    let violation: Violation | null = null
    try {
      await this.#complete(this.#begin())
      ledger = new Ledger(fleet.cluster)
      for (const step of this.#case.steps) {
        await this.#complete(this.#awaitWrite(ledger))
        if (fleet.shopRecord !== null) await this.#complete(this.#newestShop.addMails(20))
        ledger.takeLongestGap()
        fleet.log(`step: ${JSON.stringify(step)}`)
        await this.#complete(this.#take(step, ledger).then(() => this.#settle()))
        await this.#complete(this.#awaitWrite(ledger))
        const faults = await this.#complete(ledger.check())
        check(faults.length === 0, 'ID1', () => `acknowledged writes are lost: ${faults.join('; ')}`)
        const { ms, from } = ledger.takeLongestGap()
        if (fleet.shopRecord !== null) await this.#complete(this.#checkShop(fleet.shopRecord))
        if (!orderlySteps.includes(step.kind)) continue
        orderlyGapMs = Math.max(orderlyGapMs, ms)
        const waitsForBucket = this.#size < 3 && fleet.bucket?.slowAt.some(at => at >= from && at < from + ms) === true
        check(
          ms <= orderlyGapMsMax + (waitsForBucket ? repeatedAfterMs : 0),
          'IL1',
          () => `nothing was written for ${Math.round(ms)} ms from ${Math.round(from)} on`
        )
      }
    } catch (error) {
      if (!(error instanceof Violation)) throw error
      violation = error
    }
    const { lines, restores, exits } = fleet
    return { violation, lines, writes: ledger?.writes ?? 0, orderlyGapMs, restores, exits }
  }

  get #newestShop(): Shop {
    return this.#fleet.instances.at(-1)!.application!.shop!
  }

  async #checkShop(record: ShopRecord): Promise<void> {
    await this.#newestShop.checkSignUp()
    if (this.#case.steps.every(({ kind }) => orderlySteps.includes(kind))) record.checkNoRepeats()
    record.hasIndex = true
  }

  async #begin(): Promise<void> {
    const fleet = this.#fleet
    await this.#fill()
    for (let count = 0; count < this.#case.readers; count++) await fleet.create(this.#release, farZone, true)
    if (this.#case.losesFounder) {
      await fleet.pass(fleet.random.below(8_000))
      const lost = this.#some(1)[0]!
      fleet.vanish(lost)
      await fleet.create(this.#release, lost.zone, lost.traits.learner)
    }
    if (this.#case.waitForInit) {
      const advisesInit = ({ readiness }: Instance): boolean =>
        readiness.reasons[0]!.startsWith('waiting for stretto init')
      await this.#until('all instances advise stretto init', () => fleet.instances.every(advisesInit))
      this.#some(1)[0]!.node.supervisor!.init()
    }
    await this.#settleWithoutReaders()
  }

  async #take(step: Step, ledger: Ledger): Promise<void> {
    const fleet = this.#fleet
    switch (step.kind) {
      case 'rolling-update': {
        const before = this.#release
        this.#release = { ...before }
        await this.#roll(step.surge, step.unavailable, step.rollbackAfterMs)
        if (step.rollbackAfterMs === null) return
        this.#release = before
        return this.#roll(step.surge, step.unavailable, null)
      }
      case 'blue-green':
        return this.#blueGreen(step.rollbackAfterMs)
      case 'scale':
        this.#size = step.to
        fleet.terminate(this.#some(fleet.instances.length - step.to))
        return this.#fill()
      case 'scale-to-zero':
        return this.#scaleToZero(step, ledger)
      case 'restart':
        await this.#restart(this.#some(Math.ceil(step.share * this.#size)), step.swapsAddresses)
        if (!this.#case.isEphemeral) return
        await this.#settle()
        return ledger.reconnect()
      case 'short-grace':
        fleet.terminate(
          this.#some(1).filter(one => fleet.canLose([one])),
          step.graceMs
        )
        return this.#fill()
      case 'crash-loop':
        return this.#crashLoop(this.#some(1)[0]!, step.times)
      case 'lose-zone':
        return this.#loseZone(fleet.random.below(zones))
      case 'cut-zone':
        return this.#cutZone(step.isEmpty ? this.#unusedZone++ : fleet.random.below(zones), step.starts, step.ms)
      case 'replace-listed':
        fleet.terminate(fleet.instances.filter(each => fleet.isListed(each)))
        await fleet.awaitTerminated()
        await fleet.pass(fleet.random.below(noticedMsMax))
        return this.#fill()
      case 'expire-credentials':
        return this.#expireCredentials(step, ledger)
      case 'faulty-deploy':
        return this.#case.isEphemeral ? this.#deployDefect(step, ledger) : this.#restartWithDefect(step.defect)
      case 'change-secret': {
        const { secret } = this.#release
        for (const oldSecret of [secret, null]) {
          this.#release = { ...this.#release, secret: `${secret}, changed`, oldSecret }
          await this.#roll(1, 0, null)
          await fleet.awaitTerminated()
        }
      }
    }
  }

  /**
   * As the controller of a Kubernetes Deployment does.
   * A majority of the wanted voters stays ready, or one ephemeral instance.
   */
  async #roll(surgeShare: number, unavailableShare: number, forMs: number | null): Promise<void> {
    const fleet = this.#fleet
    const { world } = fleet.cluster
    const readyMin = this.#case.isEphemeral ? 1 : (this.#case.voters + 1) / 2
    const unavailable = Math.min(Math.floor(unavailableShare * this.#size), this.#size - readyMin)
    const surge = Math.max(Math.ceil(surgeShare * this.#size), unavailable === 0 ? 1 : 0)
    const isOld = ({ release }: Instance): boolean => release !== this.#release
    const endAt = world.now + (forMs ?? Number.POSITIVE_INFINITY)
    let progressAt = world.now
    while (world.now < endAt) {
      const old = this.#some(fleet.instances.length).filter(isOld)
      const spare = fleet.instances.filter(({ wasReady }) => wasReady).length - (this.#size - unavailable)
      const leaving = [
        ...old.filter(({ wasReady }) => !wasReady),
        ...old.filter(({ wasReady }) => wasReady).slice(0, Math.max(0, spare))
      ]
      if (leaving.length > 0) progressAt = world.now
      fleet.terminate(leaving)
      const lacking = this.#size - fleet.instances.filter(each => !isOld(each)).length
      for (let count = Math.min(lacking, this.#size + surge - fleet.instances.length); count > 0; count--)
        await fleet.create(this.#release)
      if (old.length === 0) return
      check(world.now - progressAt < settleMsMax, 'IL1', () => `the rolling update is stuck: ${this.#describe()}`)
      await fleet.pass(probeMs)
    }
  }

  async #blueGreen(rollbackAfterMs: number | null): Promise<void> {
    const fleet = this.#fleet
    const blue = [...fleet.instances]
    for (const _ of blue) await fleet.create(this.#release)
    if (rollbackAfterMs === null) await this.#awaitReady()
    else await fleet.pass(rollbackAfterMs)
    fleet.terminate(fleet.instances.filter(each => blue.includes(each) === (rollbackAfterMs === null)))
  }

  /** The service must return through the new instances alone, with every write that the old ones have acknowledged. */
  async #expireCredentials(
    { afterMs, waitsForReady }: Step & { kind: 'expire-credentials' },
    ledger: Ledger
  ): Promise<void> {
    const fleet = this.#fleet
    const { restores } = fleet
    const old = [...fleet.instances]
    for (const instance of old) instance.expireCredentials()
    await fleet.pass(afterMs)
    for (const _ of old) await fleet.create(this.#release)
    const fresh = (): Instance[] => fleet.instances.filter(each => !old.includes(each))
    if (waitsForReady) await this.#until('the new instances are ready', () => fresh().every(each => each.wasReady))
    fleet.terminate(old)
    await this.#settle()
    ledger.reconnect()
    const count = fleet.restores - restores
    check(count <= (waitsForReady ? 0 : 1), 'IL13', () => `the deploy has taken ${count} restores`)
  }

  /** The new instances never become ready. The platform either gives up, or stops the old ones all the same. */
  async #deployDefect({ defect, ms, stopsOld }: Step & { kind: 'faulty-deploy' }, ledger: Ledger): Promise<void> {
    const fleet = this.#fleet
    const { restores } = fleet
    const old = [...fleet.instances]
    for (const _ of old) await fleet.create({ ...this.#release, defect })
    await fleet.pass(ms)
    if (stopsOld) {
      fleet.terminate(old)
      await fleet.awaitTerminated()
      for (const _ of old) await fleet.create(this.#release)
      await this.#until('the good instances are ready', () =>
        fleet.instances.every(each => !each.isSound || each.wasReady)
      )
    }
    fleet.terminate(fleet.instances.filter(each => !each.isSound))
    await this.#settle()
    ledger.reconnect()
    const count = fleet.restores - restores
    check(count <= (stopsOld ? 1 : 0), 'IL13', () => `the deploy has taken ${count} restores`)
  }

  /** One machine restarts with the defect, must not pass the check of its deploy, and is set right again. */
  async #restartWithDefect(defect: Defect): Promise<void> {
    const fleet = this.#fleet
    const instance = this.#some(1)[0]!
    const { release } = instance
    await fleet.stop([instance])
    instance.change({ ...release, defect })
    fleet.start(instance)
    await fleet.pass(settleMsMax / 2)
    const isReady = instance.wasReady && !instance.node.supervisor!.servesAsClient
    check(!isReady, 'IV3', () => `${instance.node.id} is ready, although its ${defect} cannot work`)
    check(fleet.cluster.leader !== instance.node, 'IV3', () => `${instance.node.id} leads without the backup`)
    await fleet.stop([instance])
    instance.change(release)
    fleet.start(instance)
  }

  /** SIGKILL loses what is not uploaded yet, so the writers pause before it. An orderly stop gets no such help. */
  async #scaleToZero(step: Step & { kind: 'scale-to-zero' }, ledger: Ledger): Promise<void> {
    const fleet = this.#fleet
    if (step.killAfterMs !== undefined) {
      ledger.pause()
      await fleet.pass(uploadedMsMax)
    }
    const old = [...fleet.instances]
    if (step.leavesReader === true) {
      await fleet.create(this.#release, farZone, true)
      await this.#awaitReady()
    }
    const { outageMs = 0 } = step
    if (outageMs > 0) await fleet.pass(noticedMsMax)
    fleet.suspendBucket(outageMs)
    await fleet.pass((outageMs * 2) / 3)
    const bringBack =
      step.keepsDisk === true ? fleet.shelve(old.splice(fleet.random.below(old.length), 1)[0]!, step.killAfterMs) : null
    fleet.terminate(old, step.killAfterMs)
    // A new instance that joins a cluster whose majority is then killed has to wait for an operator.
    if (step.killAfterMs !== undefined || step.first?.isKilled === true) await fleet.awaitTerminated()
    await fleet.pass(step.afterMs)
    const isKilled = step.killAfterMs !== undefined || step.first?.isKilled === true
    if (step.first !== undefined && step.leavesReader !== true) {
      const first = await fleet.create(this.#release)
      if (step.first.isKilled) ledger.pause()
      await fleet.pass(step.first.ms)
      if (!step.first.isKilled) fleet.terminate(fleet.instances)
      else if (fleet.instances.includes(first)) fleet.vanish(first)
    }
    this.#size = step.to
    for (let count = 0; count < step.to; count++) await fleet.create(this.#release)
    await this.#awaitReady(settleMsMax + (isKilled ? takeoverMsMax : 0))
    await this.#settleWithoutReaders()
    ledger.reconnect()
    if (bringBack === null) return
    bringBack()
    this.#size++
  }

  async #settleWithoutReaders(): Promise<void> {
    const fleet = this.#fleet
    await this.#awaitReady()
    fleet.terminate(fleet.instances.filter(({ traits }) => traits.learner))
    await this.#settle()
  }

  async #restart(instances: readonly Instance[], swapsAddresses: boolean): Promise<void> {
    const fleet = this.#fleet
    await fleet.stop(instances)
    if (swapsAddresses) fleet.rotateAddresses(instances)
    for (const instance of instances) {
      await fleet.pass(fleet.random.below(1_000))
      fleet.start(instance)
    }
  }

  async #crashLoop(instance: Instance, times: number): Promise<void> {
    const fleet = this.#fleet
    for (let time = 0; time < times; time++) {
      fleet.log(`${instance.node.id} crashes`)
      instance.kill()
      await fleet.pass(fleet.random.below(2_000))
      fleet.start(instance)
      await fleet.pass(fleet.random.below(1_000))
    }
  }

  async #loseZone(zone: number): Promise<void> {
    const fleet = this.#fleet
    const lost = fleet.instances.filter(each => each.zone === zone)
    while (!fleet.canLose(lost)) lost.pop()
    for (const instance of lost) fleet.vanish(instance)
    await fleet.pass(fleet.random.below(noticedMsMax))
    await this.#fill()
  }

  async #cutZone(zone: number, starts: number, ms: number): Promise<void> {
    const fleet = this.#fleet
    const old = [...fleet.instances]
    const heal = fleet.cut(zone)
    for (let count = 0; count < starts; count++) await fleet.create(this.#release, zone)
    await fleet.pass(ms)
    for (const { node, readiness } of zone >= zones ? fleet.instances.slice(old.length) : []) {
      const text = readiness.reasons.join('; ')
      const namesCause = old.some(({ address }) => text.includes(address)) && !text.includes('stretto init')
      check(namesCause, 'IB2', () => `${node.id} is cut off from its cluster, and says: ${text}`)
    }
    heal()
    await this.#awaitReady(healedMsMax)
    await this.#settle()
    fleet.terminate(this.#some(starts))
  }

  async #fill(): Promise<void> {
    const fleet = this.#fleet
    while (fleet.instances.length < this.#size) await fleet.create(this.#release)
  }

  /** Instances drawn at random. */
  #some(count: number): Instance[] {
    const { instances, random } = this.#fleet
    const left = [...instances]
    return Array.from({ length: Math.max(0, count) }, () => left.splice(random.below(left.length), 1)[0]!)
  }

  #awaitReady(msMax = settleMsMax): Promise<void> {
    const isReady = (): boolean => this.#fleet.instances.every(each => each.wasReady && each.readiness.ready)
    return this.#until('all instances are ready', isReady, 'IL1', msMax)
  }

  /** As many running instances as possible vote, and the cluster has their addresses. */
  async #settle(): Promise<void> {
    const fleet = this.#fleet
    await fleet.awaitTerminated()
    await this.#awaitReady()
    await this.#until('the running instances have the votes and their addresses', () => {
      const membership = fleet.cluster.leader?.node?.raft.status.membership
      if (membership === undefined || membership.outgoing !== null) return false
      const voting = fleet.instances.filter(({ node }) => membership.voters.includes(node.key))
      const isListed = ({ node, address }: Instance): boolean =>
        membership.members.some(each => each.key === node.key && each.address === address)
      const possible = Math.min(this.#case.voters, fleet.instances.length)
      // A voter that has vanished may return, for all the cluster knows. It keeps its vote until a learner can take it.
      const kept =
        voting.length < fleet.instances.length ? [] : membership.voters.filter(key => fleet.vanished.has(key))
      // An ephemeral cluster has no other absent voters, and does not grow to an even number.
      const hasVotes = this.#case.isEphemeral
        ? voting.length + kept.length === membership.voters.length && voting.length >= possible - 1 + (possible % 2)
        : voting.length === possible && membership.voters.length === this.#case.voters
      const expectedMembers = Math.min(fleet.instances.length, this.#case.membersMax ?? Number.POSITIVE_INFINITY)
      return hasVotes && fleet.instances.filter(isListed).length >= expectedMembers
    })
    if (this.#case.namesZones) await this.#checkSpread()
  }

  /** No learner runs in a zone that has two votes fewer than another one, and the status names the critical zones. */
  async #checkSpread(): Promise<void> {
    const fleet = this.#fleet
    const isSpread = (): boolean => {
      const { voters, outgoing, learners = [] } = fleet.cluster.leader?.node?.raft.status.membership ?? {}
      if (voters === undefined || outgoing !== null) return false
      const voting = fleet.instances.filter(({ node }) => voters.includes(node.key))
      const votesBeside = ({ zone }: Instance): number => voting.filter(each => each.zone === zone).length
      const most = Math.max(...voting.map(votesBeside))
      return fleet.instances.every(each => !learners.includes(each.node.key) || votesBeside(each) >= most - 1)
    }
    await this.#until('the votes are spread over the zones', isSpread, 'IV1')
    const isReported = (): boolean => {
      const runtime = fleet.cluster.leader?.runtime
      if (runtime == null) return false
      const reported = criticalZonesOf(runtime) ?? []
      const voting = fleet.instances.filter(({ node }) => isVoter(runtime.node.raft.status.membership, node.key))
      const isCritical = (zone: number): boolean => !fleet.canLose(fleet.instances.filter(each => each.zone === zone))
      return voting.every(({ zone }) => reported.includes(zoneName(zone)) === isCritical(zone))
    }
    await this.#until('the status names the zones whose loss would take the majority', isReported, 'IV1')
  }

  async #awaitWrite(ledger: Ledger): Promise<void> {
    const { writes } = ledger
    await this.#until('clients can write', () => ledger.writes > writes + 2)
    this.#fleet.collect()
  }

  async #until(text: string, isSo: () => boolean, invariant = 'IL1', msMax = settleMsMax): Promise<void> {
    const { world } = this.#fleet.cluster
    const since = world.now
    while (!isSo()) {
      check(
        world.now - since < msMax,
        invariant,
        () => `it takes more than ${msMax} ms until ${text}: ${this.#describe()}`
      )
      await this.#fleet.pass(probeMs)
    }
  }

  #describe(): string {
    const { instances, cluster } = this.#fleet
    const voters = cluster.leader?.node?.raft.status.membership.voters.map(nodeIdOf).join(' ')
    const waiting = instances
      .filter(({ readiness }) => !readiness.ready)
      .map(({ node, readiness }) => `${node.id}: ${readiness.reasons.join('; ')}`)
    return [voters === undefined ? 'no leader' : `voters ${voters}`, ...waiting].join('\n  ')
  }

  #complete<T>(promise: Promise<T>): Promise<T> {
    return this.#fleet.complete(promise, stepMsMax)
  }
}

/** Runs each case, for a scenario. @throws Violation */
export async function checkPlatform(cases: readonly PlatformCase[]): Promise<void> {
  for (const platformCase of cases) {
    const { violation } = await runPlatform(platformCase)
    if (violation !== null) throw violation
  }
}
