// Replays the history of a store on the model: each revision must be a step that the model allows, with its result.
import { decodeText } from '../../../lib/client/encoding.ts'
import type { Batch } from '../../../lib/client/watch/watch-options.ts'
import { decodeJob, type JobRecord } from '../../../lib/queue/format/job-record.ts'
import { idOfPosition, isClaimKey, parseClaimKey, pausedKey } from '../../../lib/queue/format/queue-keys.ts'
import { registrationsPrefix } from '../../../lib/queue/worker/registration.ts'
import { type JobSpec, type ModelJob, QueueModel } from './model.ts'

export const queuePrefix = '\0jobqueue\0work\0'

/** The data of a job. */
export interface Work extends JobSpec {
  /** Unique, unlike the id. */
  readonly serial: number
  /** Workers with the older schema accept only 1. */
  readonly version: number
  /** The job must not run before this time of the wall clock. */
  readonly notBefore: number
  /** The handler completes it by returning, and not in a transaction. */
  readonly isPlain: boolean
}

/** The revisions between which a call has taken effect, if it has. */
export interface Span {
  readonly from: number
  to: number
}

/** What the workload knows beyond the store. */
export interface Testimony {
  /** The serials of the jobs whose handler has returned. */
  readonly returned: ReadonlySet<number>
  /** The calls of `empty`. */
  readonly emptied: readonly Span[]
}

const isPosition = (key: string): boolean => /^(?:due[+/]|(?:line|active|running|dead)\/)/.test(key)
const workOf = ({ data }: JobRecord): Work => JSON.parse(decodeText(data)) as Work

export class Replay {
  readonly model: QueueModel
  /** The jobs of the model after each revision. */
  readonly history: { readonly revision: number; readonly jobs: ReadonlyMap<string, ModelJob> }[] = [
    { revision: 0, jobs: new Map() }
  ]
  readonly #records = new Map<string, JobRecord>()
  readonly #positions = new Map<string, Set<string>>()
  readonly #isMixed: boolean
  readonly #testimony: Testimony
  readonly #count: (step: string) => void

  /** @param count - Gets the name of each step. */
  constructor(isMixed: boolean, testimony: Testimony, count: (step: string) => void) {
    this.model = new QueueModel(isMixed)
    this.#isMixed = isMixed
    this.#testimony = testimony
    this.#count = count
  }

  apply({ revision, changes }: Batch<Uint8Array>): void {
    const { model } = this
    model.revision = revision
    const before = new Map<string, JobRecord | undefined>()
    /** The keys of the application that the same transaction has written. */
    const notes = new Set(changes.map(({ entry }) => entry.key))
    for (const { type, entry } of changes.filter(change => change.entry.key.startsWith(queuePrefix))) {
      const key = entry.key.slice(queuePrefix.length)
      if (key === pausedKey) model.isPaused = type === 'put'
      else if (key.startsWith(registrationsPrefix)) {
        const worker = key.slice(registrationsPrefix.length).split('\0')[0]!
        if (type === 'put') model.workers.set(worker, revision)
        else model.workers.delete(worker)
      } else if (isPosition(key) || key.startsWith('job/')) {
        const id = isPosition(key) ? idOfPosition(key) : key.slice('job/'.length)
        if (!before.has(id)) before.set(id, this.#records.get(id))
        this.#store(id, key, entry.value)
      }
    }
    // The dead run of a repeating job is part of the step of that job.
    const deadRun = [...before].find(([id, record]) => id.includes('@') && record === undefined)?.[0]
    const ids = [...before.keys()].filter(id => id !== deadRun)
    for (const id of ids) this.#count(this.#step(id, before.get(id), notes, deadRun))
    for (const id of before.keys()) this.#compare(id)
    if (before.size > 0) this.history.push({ revision, jobs: new Map(model.jobs) })
  }

  #store(id: string, key: string, value: Uint8Array | null): void {
    if (isPosition(key)) {
      const positions = this.#positions.get(id) ?? new Set()
      this.#positions.set(id, positions)
      if (value === null) positions.delete(key)
      else positions.add(key)
      return
    }
    const record = value === null ? null : decodeJob(value)
    if (record === null) this.#records.delete(id)
    else this.#records.set(id, record)
  }

  /** Names the step that the change of a job amounts to, and takes it in the model. */
  #step(id: string, before: JobRecord | undefined, notes: ReadonlySet<string>, deadRun: string | undefined): string {
    const { model } = this
    const after = this.#records.get(id)
    const state = this.#stateOf(id)!
    if (before === undefined) {
      if (after === undefined) return 'forget'
      model.add(id, workOf(after), state)
      return 'add'
    }
    const { serial, isPlain, group } = workOf(before)
    const was = model.jobs.get(id)!.state
    if (notes.has(`removed/${id}`) || notes.has(`forced/${id}`)) {
      model.remove(id, notes.has(`forced/${id}`))
      if (after !== undefined) model.add(id, workOf(after), state)
      return was === 'active' ? 'cancel' : 'remove'
    }
    if (state === 'active') {
      const { worker } = parseClaimKey([...this.#positions.get(id)!][0]!)
      // Virtual time is short, so the current release pads the name.
      const isOld = !worker.startsWith('0')
      model.start(id, worker, isOld)
      return isOld ? 'old start' : 'start'
    }
    if (was !== 'active' && after === undefined) {
      const isEmptied = this.#testimony.emptied.some(({ from, to }) => from < model.revision && model.revision <= to)
      model.require(isEmptied, id, 'is lost')
      model.remove(id, false)
      return 'empty'
    }
    if (was !== 'active') {
      model[was === 'dead' ? 'retry' : 'promote'](id)
      return was === 'dead' ? 'retry' : 'promote'
    }
    if (deadRun === undefined && (after === undefined || after.plannedAt !== before.plannedAt) && state !== 'dead') {
      model.require(isPlain ? this.#testimony.returned.has(serial) : notes.has(`done/${serial}`), id, 'is lost')
      model.complete(id)
      return 'complete'
    }
    model.require(!notes.has(`done/${serial}`), id, 'stays although its completion is applied')
    const deadId = deadRun ?? (state === 'dead' ? id : undefined)
    const { failures, error, losses, refusedBy } = this.#records.get(deadId ?? id)!
    if (failures === before.failures) {
      model.giveBack(id, state, losses === undefined)
      return refusedBy === before.refusedBy ? 'give back' : 'refuse'
    }
    const cause = error!.includes('its worker died') ? 'loss' : error!.includes('its schema') ? 'schema' : 'error'
    const hasHook = notes.has(`died/${deadId ?? id}`) === (deadId !== undefined)
    model.require(hasHook || (this.#isMixed && group === undefined), id, 'does not die together with onDead')
    model.fail(id, cause, state, deadId)
    return deadId === undefined ? cause : deadId === id ? 'death' : 'dead run'
  }

  #stateOf(id: string): ModelJob['state'] | undefined {
    const [position] = this.#positions.get(id) ?? []
    if (position === undefined) return undefined
    if (isClaimKey(position)) return 'active'
    return position.startsWith('dead/') ? 'dead' : position.startsWith('due+') ? 'scheduled' : 'waiting'
  }

  #compare(id: string): void {
    const job = this.model.jobs.get(id)
    const real = [this.#positions.get(id)?.size ?? 0, this.#stateOf(id), this.#records.get(id)?.failures].join()
    this.model.require(
      real === [job === undefined ? 0 : 1, job?.state, job?.failures].join(),
      id,
      `is stored as ${real}`
    )
  }
}
