// The life of a node as a state machine: a function of (life, event, now) that returns the next life and the
// actions to carry out. It uses no clock, disk or network. `supervisor.ts` carries out the actions, in a real
// process and in the simulator.
//
// A node opens its data directory. If that belongs to no cluster, the node searches for one, and joins or creates
// it. Then it serves. A run lasts from the opening of the directory until it is closed, for example after a fault. The
// next run opens the directory again. If the cluster is full, the node stands by: its application uses the cluster as a
// client, and the node keeps asking for admission.
//
// The node can stop or end in any phase, but a stop is delayed in two cases:
// - A member that is between two runs opens the next one first, because only a run can hand over its vote.
// - An ephemeral node that is creating a cluster waits until that opening has ended. It may have claimed the backup,
//   and must close it again. Otherwise the next instance would have to wait until the claim has timed out.
//
// Invariants:
// - Only `serving` and `stopping` have a run, and a run is closed before the next one is opened.
// - A node that has belonged to a cluster never searches again: an empty directory then means that its data is lost.
// - A node that has stood by joins no other cluster and creates none, because its application uses the first one.
// - Every phase but `serving` has at least one reason why the node is not ready.
// - An event that does not belong to the phase is late, and changes nothing.

import { BackupTakenError, clusterEndedError } from '../../backup/lease/backup-vacancy.ts'
import { AssertionError } from '../../base/assert.ts'
import { isDescriptorShortage, isDiskFull } from '../../base/errors/error-causes.ts'
import { StrettoError } from '../../base/errors/errors.ts'
import { errorText } from '../../base/errors/usage-error.ts'
import { vanishedError } from '../../node/run/present-files.ts'
import { stoppingReason } from '../../node/status.ts'
import { OpenError } from '../../storage/log/errors.ts'
import {
  beginSearch,
  beginsAlone,
  type DiscoveryOptions,
  overruleMs,
  planOf,
  type Search,
  searchReasons,
  seedsOf,
  withAnswer,
  withInit,
  withLapsedInit,
  withSurvey,
  withVacancy
} from './discovery.ts'
import { type LifeAction, type LifeEvent, restartLines } from './events.ts'

export type LifeOptions = DiscoveryOptions & { readonly dataDir: string }

export type Phase<Run> =
  /** A node that has only run alone ends this phase by asking the addresses in `asks` (`lone-start.ts`). */
  | { readonly name: 'opening'; readonly isFirst: boolean; readonly asks?: readonly string[] }
  /** The node is no founder, or DNS has not shown the founders for certain yet. */
  | { readonly name: 'discovering'; readonly search: Search }
  | { readonly name: 'awaiting-init'; readonly search: Search }
  | { readonly name: 'bootstrapping'; readonly search: Search }
  /** The node asks for admission. `search` is null if the options say where to ask. `obstacle` is the last refusal. */
  | {
      readonly name: 'joining'
      readonly search: Search | null
      readonly at: readonly string[]
      readonly obstacle: string | null
    }
  /** The new cluster begins with a continuous backup, or the node waits to learn what the backup contains. */
  | { readonly name: 'restoring'; readonly reason: string }
  /** The node has only run alone, and waits to learn that it has no rival (`lone-start.ts`). */
  | { readonly name: 'verifying'; readonly reason: string }
  | { readonly name: 'serving'; readonly run: Run }
  /** The cluster is full, and the node keeps asking for admission. `obstacle` says why the last request has failed. */
  | {
      readonly name: 'standby'
      readonly at: readonly string[]
      readonly clusterId: string
      readonly obstacle: string | null
    }
  /** The last run is being closed. The action `next` is carried out afterwards. */
  | { readonly name: 'restarting'; readonly next: Extract<LifeAction<Run>, { kind: keyof typeof phasesAfterClose }> }
  | { readonly name: 'waiting-for-space' }
  | { readonly name: 'waiting-for-descriptors' }
  | { readonly name: 'stopping'; readonly run: Run | null }
  /** `error`: null after an orderly stop. */
  | { readonly name: 'ended'; readonly error: Error | null }

type Standby = Extract<Phase<never>, { name: 'standby' }>

export interface Life<Run> {
  readonly phase: Phase<Run>
  /** The data directory has belonged to a cluster. */
  readonly hasCluster: boolean
  readonly faultTimes: readonly number[]
  /** The phase to return to, if a standby has to open its directory again. */
  readonly standby?: Standby
  /** The current opening creates a cluster alone, and claims the backup for it. */
  readonly isClaiming?: boolean
  /** The node stops as soon as its next run is open, or cannot be opened. */
  readonly isStopDue?: true
}

export type Transition<Run> = readonly [Life<Run>, ...LifeAction<Run>[]]

/** The node ends after this many faults within `faultWindowMs`. A lack of space or descriptors does not count. */
const faultsMax = 3
const faultWindowMs = 60_000
/** The pause before the next attempt if the disk still fails when the data is opened again. */
const reopenMs = 1_000
/** DNS is read again while the node searches, since a machine may be replaced before the cluster exists. */
const resolveEveryMs = 1_000
const joinRetryMs = 500
/** DNS is read less often in standby, only to keep the addresses of the members current. */
const standbyResolveMs = 5_000

export function beginLife<Run>(): Transition<Run> {
  return [
    { phase: { name: 'opening', isFirst: true }, hasCluster: false, faultTimes: [] },
    { kind: 'open', afterMs: 0 }
  ]
}

export function advanceLife<Run>(
  options: LifeOptions,
  life: Life<Run>,
  event: LifeEvent<Run>,
  now: number
): Transition<Run> {
  const { phase } = life
  if (phase.name === 'ended') return event.kind === 'stop' ? [life, { kind: 'depart', run: null }] : [life]
  if (phase.name === 'stopping') return whileStopping<Run>(life, phase.run, event)
  if (event.kind === 'stop') {
    const opensRun = phase.name === 'opening' || (phase.name === 'restarting' && phase.next.kind === 'open')
    const isBetweenRuns = opensRun || (phase.name === 'serving' && event.isInstallingState === true)
    if ((life.hasCluster && isBetweenRuns) || life.isClaiming === true) return [{ ...life, isStopDue: true }]
    return beginStop(life, phase.name === 'serving' ? phase.run : null)
  }
  if (life.isStopDue && phase.name === 'serving' && (event.kind === 'run-failed' || event.kind === 'expelled'))
    return beginStop(life, phase.run)
  if (life.isStopDue && (phase.name === 'opening' || phase.name === 'restoring')) {
    if (event.kind === 'opened') return beginStop(life, event.run)
    const waits = event.kind === 'no-cluster' || (event.kind === 'restoring' && life.isClaiming !== true)
    return waits || event.kind === 'open-failed' ? beginStop(life, null) : [life]
  }
  switch (phase.name) {
    case 'serving':
      return whileServing(life, phase.run, event, now)
    case 'restarting':
      if (event.kind !== 'closed') return [life]
      return enter(life, phasesAfterClose[phase.next.kind], phase.next)
    case 'waiting-for-space':
      return event.kind === 'space' ? enter(life, reopening, { kind: 'open', afterMs: 0 }) : [life]
    case 'waiting-for-descriptors':
      return event.kind === 'descriptors' ? enter(life, reopening, { kind: 'open', afterMs: 0 }) : [life]
    case 'standby':
      return whileStandingBy(options, life, phase, event, now)
    case 'opening':
    case 'restoring':
    case 'verifying':
      return whileOpening(options, life, event, now)
    default:
      return whileSearching(options, life, phase, event, now)
  }
}

/** Why the node does not serve in this phase. It is empty for `serving`, where the run supplies the reasons. */
export function phaseReasons(options: LifeOptions, phase: Phase<unknown>): readonly string[] {
  switch (phase.name) {
    case 'serving':
      return []
    case 'opening':
      if (phase.asks === undefined) return ['opening the data directory']
      return [`asking ${phase.asks.join(', ')} whether another cluster runs there, since this node has only run alone`]
    case 'restarting':
      // Closing the log can need descriptors too, and then lasts as long as the shortage.
      return phaseReasons(
        options,
        phase.next.kind === 'await-descriptors' ? phasesAfterClose[phase.next.kind] : reopening
      )
    case 'joining':
      return [
        `waiting to be admitted to the cluster at ${phase.at.join(', ')}${phase.obstacle === null ? '' : `: ${phase.obstacle}`}`
      ]
    case 'standby':
      if (phase.obstacle !== null) return [`waiting for cluster ${phase.clusterId}, as its client: ${phase.obstacle}`]
      return ['the cluster has its maximum number of members, so this instance is a client until a place is free']
    case 'restoring':
    case 'verifying':
      return [phase.reason]
    case 'waiting-for-space':
      return ['the disk is full, and the node is waiting for free space']
    case 'waiting-for-descriptors':
      return ['too many files are open, and the node is waiting for free file descriptors']
    case 'stopping':
      return [stoppingReason]
    case 'ended':
      return [phase.error === null ? stoppingReason : errorText(phase.error)]
    default:
      return searchReasons(options, phase.search)
  }
}

const reopening = { name: 'opening', isFirst: false } as const

const phasesAfterClose = {
  open: reopening,
  'await-space': { name: 'waiting-for-space' },
  'await-descriptors': { name: 'waiting-for-descriptors' }
} as const

function enter<Run>(life: Life<Run>, phase: Phase<Run>, ...actions: LifeAction<Run>[]): Transition<Run> {
  return [{ ...life, phase }, ...actions]
}

function beginStop<Run>(life: Life<Run>, run: Run | null): Transition<Run> {
  return enter<Run>(life, { name: 'stopping', run }, { kind: 'depart', run })
}

function end<Run>(life: Life<Run>, error: Error, ...actions: LifeAction<Run>[]): Transition<Run> {
  return enter(life, { name: 'ended', error }, ...actions, { kind: 'close' })
}

function whileOpening<Run>(options: LifeOptions, life: Life<Run>, event: LifeEvent<Run>, now: number): Transition<Run> {
  switch (event.kind) {
    case 'opened':
      return enter(
        { ...life, hasCluster: true, isClaiming: false },
        { name: 'serving', run: event.run },
        { kind: 'serve', run: event.run }
      )
    case 'open-failed':
      return afterFailedOpening({ ...life, isClaiming: false }, event.error, now)
    case 'asking':
      return life.phase.name === 'opening' ? enter(life, { ...life.phase, asks: event.addresses }) : [life]
    case 'restoring':
    case 'verifying':
      return enter(life, { name: event.kind, reason: event.reason })
    case 'no-cluster': {
      if (life.hasCluster) return end(life, vanishedError(options.dataDir))
      if (life.standby !== undefined) {
        const lookUp = options.dnsCluster === null ? [] : [{ kind: 'resolve', afterMs: 0 } as const]
        return enter<Run>(life, life.standby, askAgain(life.standby), ...lookUp)
      }
      const at = seedsOf(options)
      if (at.length > 0) return join(life, null, at, null, null)
      const search = beginSearch(options, now)
      const first =
        options.dnsCluster === null ? follow<Run>(options, search) : ({ kind: 'resolve', afterMs: 0 } as const)
      const more = beginsAlone(options) ? [{ kind: 'read-backup', afterMs: 0 } as const] : []
      return enter(life, searchPhase(options, search), first, ...more)
    }
    default:
      return [life]
  }
}

function whileSearching<Run>(
  options: LifeOptions,
  life: Life<Run>,
  phase: Extract<Phase<Run>, { search: unknown }>,
  event: LifeEvent<Run>,
  now: number
): Transition<Run> {
  if (event.kind === 'open-failed') return afterFailedOpening(life, event.error, now)
  if (event.kind === 'agreed' || event.kind === 'admitted') {
    const isNew = event.kind === 'agreed'
    return enter(
      { ...life, isClaiming: isNew && beginsAlone(options) },
      { name: 'opening', isFirst: true },
      { kind: 'enter', cluster: event.cluster, isNew }
    )
  }
  if (event.kind === 'deferred' && phase.name === 'joining') {
    const standby = { name: 'standby', at: phase.at, clusterId: event.clusterId, obstacle: null } as const
    return enter<Run>(life, standby, { kind: 'stand-by', clusterId: event.clusterId }, askAgain(standby))
  }
  if (event.kind === 'id-taken') return rename(options, life, event.suffix)
  if (phase.search === null) {
    return event.kind === 'refused' ? join(life, null, seedsOf(options), null, event.obstacle) : [life]
  }
  const search = searchAfter(options, phase.search, event, now)
  const actions: LifeAction<Run>[] = []
  if (changesPlan(phase.search, search)) actions.push(follow(options, search))
  if (event.kind === 'backup-read') actions.push({ kind: 'read-backup', afterMs: resolveEveryMs })
  const { init } = search
  if (init !== phase.search.init && init !== null && init.overruled.length > 0)
    actions.push({ kind: 'overrule', init, forMs: overruleMs })
  if (event.kind === 'resolved' || event.kind === 'unresolved')
    actions.push({ kind: 'resolve', afterMs: resolveEveryMs })
  // One request for admission is in progress at a time.
  if (phase.name === 'joining' && event.kind !== 'refused') return enter(life, { ...phase, search }, ...actions)
  const [cluster, another] = search.survey?.clusters ?? []
  if (cluster === undefined || another !== undefined) return enter(life, searchPhase(options, search), ...actions)
  const obstacle = event.kind === 'refused' ? event.obstacle : null
  return [...join(life, search, cluster.addresses, cluster.clusterId, obstacle), ...actions]
}

function changesPlan(before: Search, { named, namedSince, init, survey, vacancy, dead = [] }: Search): boolean {
  if (named !== before.named || init !== before.init || dead.join() !== (before.dead ?? []).join()) return true
  const hasOtherLearners = (survey?.learners ?? []).join() !== (before.survey?.learners ?? []).join()
  // There is no plan until DNS has answered.
  return namedSince !== null && (hasOtherLearners || vacancy?.state !== before.vacancy?.state)
}

function searchAfter(options: LifeOptions, search: Search, event: LifeEvent<unknown>, now: number): Search {
  if (event.kind === 'resolved') return withAnswer(search, event.answer, now)
  if (event.kind === 'unresolved') return { ...search, dnsFault: event.fault }
  if (event.kind === 'surveyed') return withSurvey(search, event.survey)
  if (event.kind === 'backup-read') return withVacancy(options, search, event.vacancy, now)
  if (event.kind === 'init-lapsed') return withLapsedInit(search, event.number)
  return event.kind === 'init' ? withInit(options, search, now) : search
}

function searchPhase<Run>(options: LifeOptions, search: Search): Phase<Run> {
  const { founders, isPassive } = planOf(options, search)
  if (isPassive && options.waitForInit && founders.size > 0) return { name: 'awaiting-init', search }
  return { name: founders.has(options.id) && !isPassive ? 'bootstrapping' : 'discovering', search }
}

function follow<Run>(options: LifeOptions, search: Search): LifeAction<Run> {
  return { kind: 'bootstrap', plan: planOf(options, search) }
}

function join<Run>(
  life: Life<Run>,
  search: Search | null,
  at: readonly string[],
  clusterId: string | null,
  obstacle: string | null
): Transition<Run> {
  const afterMs = obstacle === null ? 0 : joinRetryMs
  return enter(life, { name: 'joining', search, at, obstacle }, { kind: 'join', at, clusterId, afterMs })
}

function rename<Run>({ id }: LifeOptions, life: Life<Run>, suffix: string): Transition<Run> {
  const action = { kind: 'rename', id: `${id.slice(0, 58)}-${suffix}` } as const
  return enter(life, { name: 'restarting', next: { kind: 'open', afterMs: 0 } }, action, { kind: 'close' })
}

function whileStandingBy<Run>(
  options: LifeOptions,
  life: Life<Run>,
  phase: Standby,
  event: LifeEvent<Run>,
  now: number
): Transition<Run> {
  switch (event.kind) {
    case 'admitted':
      return enter<Run>(
        { ...life, standby: phase },
        { name: 'opening', isFirst: true },
        { kind: 'enter', cluster: event.cluster, isNew: false }
      )
    case 'deferred':
      return enter<Run>(life, { ...phase, obstacle: null }, askAgain(phase))
    case 'refused': {
      const next = beginsAlone(options) ? ({ kind: 'check-end', clusterId: phase.clusterId } as const) : askAgain(phase)
      return enter<Run>(life, { ...phase, obstacle: event.obstacle }, next)
    }
    case 'end-checked':
      return event.hasEnded ? end(life, clusterEndedError(phase.clusterId)) : [life, askAgain(phase)]
    case 'resolved': {
      const at = event.answer.members.map(({ address }) => address).filter(address => address !== options.advertise)
      return enter(life, at.length === 0 ? phase : { ...phase, at }, { kind: 'resolve', afterMs: standbyResolveMs })
    }
    case 'unresolved':
      return [life, { kind: 'resolve', afterMs: standbyResolveMs }]
    case 'open-failed':
      return afterFailedOpening({ ...life, standby: phase }, event.error, now)
    case 'id-taken':
      return rename(options, { ...life, standby: phase }, event.suffix)
    default:
      return [life]
  }
}

function askAgain({ at, clusterId }: Standby): LifeAction<never> {
  return { kind: 'join', at, clusterId, afterMs: joinRetryMs }
}

function whileServing<Run>(life: Life<Run>, run: Run, event: LifeEvent<Run>, now: number): Transition<Run> {
  if (!('run' in event) || event.run !== run) return [life]
  if (event.kind === 'run-failed') return afterFault(life, event.error, now, 0)
  if (event.kind === 'expelled') return end(life, event.error)
  if (event.kind !== 'restart') return [life]
  const log = { kind: 'log-restart', ...restartLines[event.cause] } as const
  return enter(life, { name: 'restarting', next: { kind: 'open', afterMs: 0 } }, log, { kind: 'close' })
}

/** An unusable directory ends the node, unless the disk that failed the last run may still be recovering. */
function afterFailedOpening<Run>(life: Life<Run>, error: Error, now: number): Transition<Run> {
  const { phase } = life
  if (error instanceof BackupTakenError)
    return enter(life, { name: 'restarting', next: { kind: 'open', afterMs: 0 } }, { kind: 'close' })
  const isPassing = phase.name === 'opening' && !phase.isFirst && error instanceof OpenError && error.fault === 'io'
  return isPassing || waitAfter(error) !== null ? afterFault(life, error, now, reopenMs) : end(life, error)
}

/** Returns the action that waits for the resource that was exhausted; null for any other error. */
function waitAfter(error: Error): { readonly kind: 'await-descriptors' | 'await-space' } | null {
  if (isDescriptorShortage(error)) return { kind: 'await-descriptors' }
  return isDiskFull(error) ? { kind: 'await-space' } : null
}

/** Restarts after a fault, or ends the node after a broken invariant or too many faults. A shortage never ends it. */
function afterFault<Run>(life: Life<Run>, error: Error, now: number, afterMs: number): Transition<Run> {
  const log = { kind: 'log-fault', error } as const
  const next = waitAfter(error)
  if (next !== null) return enter(life, { name: 'restarting', next }, log, { kind: 'close' })
  const { faultTimes, isTooMany } = countFault(life.faultTimes, now)
  const isFinal = error instanceof AssertionError || (error instanceof StrettoError && error.code === 'BAD_REQUEST')
  if (isFinal || isTooMany) return end(life, error, log)
  return enter({ ...life, faultTimes }, { name: 'restarting', next: { kind: 'open', afterMs } }, log, { kind: 'close' })
}

/** Adds a fault to the recent ones. */
export function countFault(earlier: readonly number[], now: number): { faultTimes: number[]; isTooMany: boolean } {
  const faultTimes = [...earlier.filter(at => now - at < faultWindowMs), now]
  return { faultTimes, isTooMany: faultTimes.length >= faultsMax }
}

/**
 * A stopping node begins no new run. A fault is only logged, because it also ends the departure, after which the
 * process sends `close` as usual.
 */
function whileStopping<Run>(life: Life<Run>, run: Run | null, event: LifeEvent<Run>): Transition<Run> {
  if (event.kind === 'run-failed' && event.run === run) return [life, { kind: 'log-fault', error: event.error }]
  return event.kind === 'close' ? enter(life, { name: 'ended', error: null }, { kind: 'close' }) : [life]
}
