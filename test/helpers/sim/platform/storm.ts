// Runs a storm (`storm-events.ts`). Afterwards all faults end, except for wrong keys and credentials. If one instance
// can use the bucket, the service must then return without a person, after at most one restore, and with every write
// that the manual promises. Throughout, one cluster serves at a time, and no process reads many generations.

import { headName, newestName, ownerDirectory, ownerName } from '../../../../lib/backup/objects/object-names.ts'
import type { S3Request } from '../../../../lib/backup/stores/s3-store.ts'
import type { MemberKey } from '../../../../lib/raft/types.ts'
import { check, Violation } from '../../../../lib/sim/oracle/violation.ts'
import type { SimBucket } from '../object-store.ts'
import { Fleet, probeMs, zones } from './fleet.ts'
import { type Defect, firstRelease, type Instance } from './instance.ts'
import { epoch } from './instance-backup.ts'
import type { PlatformReport } from './platform.ts'
import type { PlatformCase } from './steps.ts'
import type { Storm, StormAction, Victims } from './storm-events.ts'
import { Witnesses } from './witnesses.ts'

/** Beyond the wanted voters. */
const spareInstancesMax = 2
/** After this time, no leader gives a vote to an instance that has lost its disk. */
const lossNoticedMs = 5_000
/** Survivors that have seen a late head wait for 60 s, and so may the instance after them. */
const returnMsMax = 150_000
const stormMsMax = 7_200_000
/** A process reads the newest generations, and those that a cold start may remove. */
const generationsReadMax = 40
/** No start, stop or takeover sends more requests within this time, apart from those for the objects of the log. */
const burstMs = 10_000
const burstRequestsMax = 300

/** Rejects only for errors that are no violation of an invariant. */
export function runStorm(platformCase: PlatformCase, storm: Storm): Promise<PlatformReport> {
  return new StormRun(platformCase, storm).run()
}

/** Fills the bucket with the generations of cold starts that have kept nothing. They are too young to be removed. */
export function addGenerations({ objects }: SimBucket, count: number): void {
  const put = (name: string, fields: object): unknown =>
    objects.set(name, Buffer.from(JSON.stringify({ format: 2, ...fields })))
  for (let number = 1; number <= count; number++) {
    const cluster = number.toString(16).padStart(32, '0')
    put(ownerName(number), {
      cluster,
      parent: null,
      revision: 0,
      time: epoch - count + number,
      founders: '',
      isEphemeral: true
    })
    put(headName({ cluster, number }), { nonce: 1, isClosed: true, revision: 0, promised: 0, restorable: null })
  }
  if (count > 0) objects.set(newestName, Buffer.from(String(count)))
}

class StormRun {
  readonly #case: PlatformCase
  readonly #storm: Storm
  readonly #fleet: Fleet
  /** The records that each host has read. */
  readonly #recordsRead = new Map<string, Set<string>>()
  /** When each host has sent its latest requests. */
  readonly #sentAt = new Map<string, number[]>()
  /** When the last fault ends. */
  #calmAt = 0
  #cutUntil = 0
  /** The most instances that could not use the bucket at one time. */
  #unsoundMax = 0
  /** When the last disk was lost that was meant to last. */
  #lostAt = Number.NEGATIVE_INFINITY
  #trap: (StormAction & { kind: 'suspend-at-request'; left: number }) | null = null

  constructor(platformCase: PlatformCase, storm: Storm) {
    this.#case = platformCase
    this.#storm = storm
    this.#fleet = Object.assign(new Fleet(platformCase), { expectsTimelyStops: false })
    const { bucket } = this.#fleet
    if (bucket === null) return
    bucket.onRequest = (request, host) => this.#onRequest(request, host)
    bucket.transferMsOf = ({ method, key }) =>
      method === 'GET' && key.includes('/state/') ? (storm.restoreMs ?? 0) : 0
    bucket.writeIntervalMs = storm.limitsWrites === true ? 1_000 : 0
    addGenerations(bucket, storm.generations)
  }

  async run(): Promise<PlatformReport> {
    const fleet = this.#fleet
    const witnesses = new Witnesses(fleet, this.#case.waitsForCopy === true)
    let violation: Violation | null = null
    try {
      await fleet.complete(this.#play(witnesses), stormMsMax)
    } catch (error) {
      if (!(error instanceof Violation)) throw error
      violation = error
    }
    const { lines, restores, exits } = fleet
    return { violation, lines, writes: witnesses.writes, orderlyGapMs: 0, restores, exits }
  }

  async #play(witnesses: Witnesses): Promise<void> {
    const fleet = this.#fleet
    const { isListed = false, isEphemeral, voters, instances } = this.#case
    await this.#start(isListed || !isEphemeral ? voters : instances)
    for (const { afterMs, ...action } of this.#storm.events) {
      await fleet.pass(afterMs)
      fleet.log(`event: ${JSON.stringify(action)}`)
      await this.#take(action)
    }
    this.#trap = null
    await fleet.pass(Math.max(0, this.#calmAt - this.#now))
    await fleet.awaitTerminated()
    fleet.log('the storm is over')
    const { restores } = fleet
    await this.#awaitService()
    const { writes } = witnesses
    await this.#until('clients can write', () => witnesses.writes > writes)
    const applications = fleet.instances.flatMap(({ isSound, application }) => (isSound && application) || [])
    const answers = applications.map(each => each.answers)
    await this.#until('all applications get answers', () =>
      applications.every((each, at) => each.answers > answers[at]! || !each.isRunning)
    )
    check(
      fleet.restores <= restores + 1,
      'IL13',
      () => `the service has returned after ${fleet.restores - restores} restores`
    )
    // What the last cluster has only on its disks must survive a night at zero too.
    if (isEphemeral) fleet.terminate(fleet.instances)
    else fleet.restart(fleet.instances, 0)
    await fleet.awaitTerminated()
    witnesses.end()
    await this.#awaitService()
    await witnesses.checkWrites(fleet.instances.find(({ isSound }) => isSound)!)
  }

  /** Two listed addresses that stay silent look like a partition, so the platform leaves at most one of them empty. */
  async #awaitService(): Promise<void> {
    const fleet = this.#fleet
    const { isListed = false, isEphemeral, voters } = this.#case
    const wanted = isListed ? voters - Number(this.#storm.leavesAddressDead === true) : isEphemeral ? 1 : voters
    const isShort = (): boolean =>
      fleet.instances.filter(each => !isListed || fleet.isListed(each)).length < wanted ||
      !fleet.instances.some(({ isSound }) => isSound)
    while (isShort()) await fleet.create(firstRelease)
    const isServing = (): boolean => {
      const sound = fleet.instances.filter(({ isSound }) => isSound)
      return sound.length > 0 && sound.every(({ readiness }) => readiness.ready)
    }
    await this.#until('all instances that can use the bucket are ready', isServing)
  }

  async #take(action: StormAction): Promise<void> {
    const fleet = this.#fleet
    const bucket = fleet.bucket!
    const victims = 'who' in action ? this.#choose(action.who) : []
    const afterwards = (ms: number, end: () => void): void => void fleet.cluster.world.after(ms, null, end)
    if ('ms' in action && action.kind !== 'suspend-at-request')
      this.#calmAt = Math.max(this.#calmAt, this.#now + action.ms)
    switch (action.kind) {
      case 'start':
        return this.#start(action.count, action.defect)
      case 'settle':
        return this.#awaitService()
      case 'stop':
        return fleet.terminate(this.#expendable(victims))
      case 'kill':
        for (const victim of this.#expendable(victims)) fleet.vanish(victim)
        return
      case 'restart':
        return fleet.restart(victims, action.ms)
      case 'crash':
        for (const victim of victims) if (victim.isRunning) fleet.crash(victim, action.ms)
        return
      case 'suspend':
        for (const victim of victims) await this.#suspend(victim, action.ms, action.isUnlisted)
        return
      case 'suspend-at-request':
        this.#trap = { ...action, left: action.count }
        return
      case 'cut-zone':
        if (this.#now <= this.#cutUntil) return
        this.#cutUntil = this.#now + action.ms
        return afterwards(action.ms, fleet.cut(fleet.random.below(zones)))
      case 'lose-bucket':
        if (action.who === 'all') return fleet.suspendBucket(action.ms)
        for (const { node } of victims) bucket.cutHosts.add(node.host)
        return afterwards(action.ms, () => {
          for (const { node } of victims) bucket.cutHosts.delete(node.host)
        })
      case 'expire-credentials':
        return victims.forEach(victim => victim.expireCredentials())
      case 'fail-thread':
        return victims.forEach(victim => fleet.failThread(victim))
      case 'overlap':
        return victims.filter(({ application }) => application?.isRunning).forEach(victim => fleet.overlap(victim))
      case 'hang-requests':
        bucket.hangChance = action.share
        return afterwards(action.ms, () => (bucket.hangChance = 0))
    }
  }

  /** Further instances beside a list are kept few: like those that DNS omits, a majority of them could serve unseen. */
  async #start(count: number, wanted?: Defect): Promise<void> {
    const fleet = this.#fleet
    // The first instance decides which key is the right one.
    const hasKey = this.#case.isEncrypted === true && fleet.bucket?.objects.has(ownerName(1)) === true
    const defect = wanted === 'key' && !hasKey ? 'credentials' : wanted
    const release = defect === undefined ? firstRelease : { ...firstRelease, defect }
    const limit = this.#case.voters + (this.#case.isListed === true ? 1 : spareInstancesMax)
    for (let left = count; left > 0 && fleet.instances.length < limit; left--) await fleet.create(release)
  }

  /** The victims whose disks may be lost. If disks are meant to last, that is one, once the last one has no vote. */
  #expendable(victims: readonly Instance[]): readonly Instance[] {
    if (this.#case.isEphemeral) return victims
    const { instances, cluster } = this.#fleet
    const raft = cluster.leader?.node?.raft
    const hasDisk = (key: MemberKey): boolean => instances.some(({ node }) => node.key === key)
    const isReplaced =
      raft?.status.term === cluster.checks.term &&
      raft.status.membership === raft.membershipAt(raft.status.commit) &&
      raft.status.membership.outgoing === null &&
      raft.status.membership.voters.every(hasDisk)
    if (this.#lostAt > 0 && (!isReplaced || this.#now < this.#lostAt + lossNoticedMs)) return []
    this.#lostAt = this.#now
    return victims.slice(0, 1)
  }

  /** Without a backup, only DNS shows new instances that a cluster runs. So it then omits one instance at a time. */
  async #suspend(instance: Instance, ms: number, wantsUnlisted: boolean): Promise<void> {
    const isListed = ({ unlistedUntil }: Instance): boolean => unlistedUntil < this.#now
    const isUnlisted = wantsUnlisted && (this.#case.isEphemeral || this.#fleet.instances.every(isListed))
    this.#calmAt = Math.max(this.#calmAt, this.#now + ms)
    this.#fleet.suspend(instance, ms, isUnlisted)
    if (isUnlisted) await this.#start(1)
  }

  #choose(who: Victims): Instance[] {
    const { instances, random } = this.#fleet
    if (who === 'all' || instances.length === 0) return [...instances]
    if (who === 'oldest') return instances.slice(0, 1)
    const drawn = instances[random.below(instances.length)]!
    const leader = instances.find(({ node }) => node.node?.raft.status.role === 'leader') ?? drawn
    return who === 'followers' ? instances.filter(each => each !== leader) : [who === 'leader' ? leader : drawn]
  }

  #onRequest({ key }: S3Request, host: string): number {
    const fleet = this.#fleet
    if (key.startsWith(`${ownerDirectory}/`)) {
      const read = this.#recordsRead.get(host) ?? new Set()
      this.#recordsRead.set(host, read.add(key))
      if (read.size > generationsReadMax)
        fleet.cluster.fail(new Violation('IL11', `${host} reads ${read.size} generations`))
    }
    const sent = (this.#sentAt.get(host) ?? []).filter(at => at > this.#now - burstMs)
    if (!key.includes('/log/')) sent.push(this.#now)
    this.#sentAt.set(host, sent)
    // An instance also sends the requests of those that use the bucket through it.
    this.#unsoundMax = Math.max(this.#unsoundMax, fleet.instances.filter(({ isSound }) => !isSound).length)
    if (sent.length > burstRequestsMax * (1 + this.#unsoundMax))
      fleet.cluster.fail(new Violation('IL11', `${host} sends ${sent.length} requests within ${burstMs} ms`))
    const trap = this.#trap
    if (trap !== null && --trap.left === 0) {
      this.#trap = null
      const sender = fleet.instances.find(({ node }) => node.host === host)
      if (sender !== undefined)
        this.#suspend(sender, trap.ms, trap.isUnlisted).catch((error: Error) => fleet.cluster.fail(error))
    }
    return key.includes('/state/') ? this.#storm.stateMs : 0
  }

  async #until(text: string, isSo: () => boolean): Promise<void> {
    const fleet = this.#fleet
    const { stateMs, restoreMs = 0 } = this.#storm
    const limitAt = this.#now + returnMsMax + 3 * (stateMs + restoreMs)
    const describe = (): string =>
      fleet.instances
        .map(({ node, readiness }) => `\n  ${node.id}: ${readiness.reasons.join('; ') || 'ready'}`)
        .join('')
    while (!isSo()) {
      check(this.#now < limitAt, 'IL1', () => `it takes too long until ${text}:${describe()}`)
      await fleet.pass(probeMs)
    }
  }

  get #now(): number {
    return this.#fleet.cluster.world.now
  }
}
