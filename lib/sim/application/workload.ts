// The clients of a user's machine: each runs the user's program, and all results are checked.

import { isBytes } from '../../base/bytes.ts'
import { StrettoError } from '../../base/errors.ts'
import type { AsyncItems } from '../../client/core/queued-iterator.ts'
import { MachineClient } from '../../client/machine-client.ts'
import type { EventsOptions, PublishedEvent } from '../../client/watch/events.ts'
import type { QueryContext } from '../../state/application/command-execution.ts'
import type { MemoryMachine } from '../../state/application/memory-machine.ts'
import type { SimNode } from '../node/sim-node.ts'
import { Violation } from '../oracle/violation.ts'
import { CallTracker, callMsMax, SimulatedCaller, type Workload, type WorkloadParts } from '../workload/workload.ts'
import { type Acknowledged, type NamedInvariant, runInvariants, thrownText } from './checks.ts'
import { formatBytes, formatResult } from './format-bytes.ts'
import { MachineHistory } from './history.ts'
import type { MachineRecorder } from './machine-recorder.ts'
import { type NodeAnswer, type QueryConsistency, queryNode } from './query.ts'

/** Options of `query` in a simulation. */
export interface SimQueryOptions {
  /** `linearizable` (default) sees every write acknowledged before the call. `stale` returns the state of any node. */
  readonly consistency?: QueryConsistency
}

/** Calls time out after two seconds. They reject with a `StrettoError`; its `fate` says if the command may have run. */
export interface SimClient {
  /** Executes `command` once on all nodes. */
  readonly propose: (command: Uint8Array) => Promise<Uint8Array | null>
  /** Queries the machine of a running node. */
  readonly query: (question: Uint8Array, options?: SimQueryOptions) => Promise<Uint8Array>
  /** What the commands publish; ends when the program should return. */
  readonly events: (options?: EventsOptions) => AsyncIterableIterator<PublishedEvent>
}

/** The environment of a client program. It must not use any other clock, randomness or I/O. */
export interface SimProcess {
  readonly client: SimClient
  /** Number of the client, from 1. */
  readonly process: number
  /** A random whole number from 0 to `below` - 1. */
  readonly random: (below: number) => number
  /** Waits for virtual milliseconds, or until the run ends. */
  readonly sleep: (ms: number) => Promise<void>
  /** Virtual milliseconds since the start. */
  readonly now: () => number
  /** False when the program should return soon. */
  readonly running: () => boolean
}

/** Runs once for each client. Calls can fail, so it must handle errors: an error that it throws ends the run. */
export type SimProgram = (process: SimProcess) => Promise<void>

interface MachineWorkloadOptions {
  readonly create: () => MemoryMachine
  readonly recorder: MachineRecorder
  readonly program: SimProgram
  readonly invariants: readonly NamedInvariant[]
  readonly linearizable: boolean
  /** Interval of the invariant checks, virtual milliseconds. */
  readonly everyMs: number
  /** The nodes switch to the new machine one by one in the first half of this time. With 0, they begin with it. */
  readonly upgradeMs: number
}

/** Time between the end of a node's old program and the start of its new one. */
const restartMs = 50

/** Time limit for a program to return after `running` is false. A program that exceeds it waits for something real. */
const endMsMax = 4_000
/** Number of earlier queries that a new client repeats at the end. */
const finalQueriesMax = 16

interface Running {
  readonly process: number
  ended: boolean
}

/**
 * The `Workload` that `simulate` runs for an application's own machine.
 * @internal
 */
export class MachineWorkload implements Workload {
  readonly mayRest = true
  readonly hosts: readonly string[]
  readonly #parts: WorkloadParts
  readonly #options: MachineWorkloadOptions
  readonly #calls: CallTracker
  readonly #callers: readonly SimulatedCaller[]
  readonly #history: MachineHistory
  readonly #acknowledged: Acknowledged[] = []
  readonly #programs: Running[] = []
  readonly #sleepers = new Set<() => void>()
  readonly #streams: AsyncItems<PublishedEvent>[] = []
  #stopped = false
  #finalReads = 0

  constructor(parts: WorkloadParts, options: MachineWorkloadOptions) {
    this.#parts = parts
    this.#options = options
    this.#calls = new CallTracker(parts)
    this.#history = new MachineHistory(options.create, options.recorder)
    this.#callers = Array.from({ length: parts.clients }, (_, at) => new SimulatedCaller(parts.cluster, at + 1))
    this.hosts = this.#callers.map(({ host }) => host)
  }

  get operations(): number {
    return this.#calls.operations
  }

  get pending(): number {
    return this.#calls.pending + this.#programs.filter(({ ended }) => !ended).length
  }

  start(): void {
    for (const caller of this.#callers) void this.#run(caller)
    if (this.#options.invariants.length > 0) this.#scheduleInvariantCheck()
    if (this.#options.upgradeMs > 0) this.#scheduleUpgrades()
  }

  stop(): void {
    this.#stopped = true
    for (const wakeNow of this.#sleepers) wakeNow()
    this.#sleepers.clear()
    for (const stream of this.#streams) void stream.return!()
    this.#parts.cluster.world.after(endMsMax, null, () => {
      const late = this.#programs.find(({ ended }) => !ended)
      if (late === undefined) return
      const why = 'it waits for something outside virtual time, or does not ask running()'
      const text = `client ${late.process} has not ended ${endMsMax} ms after the workload was stopped: ${why}`
      this.#parts.cluster.fail(new Violation('workload', text))
    })
  }

  async readFinalState(): Promise<void> {
    const caller = new SimulatedCaller(this.#parts.cluster, 900 + this.#finalReads++)
    for (const question of this.#history.queries.slice(0, finalQueriesMax)) {
      try {
        await this.#query(caller, question, 'linearizable')
      } catch (error) {
        if (!(error instanceof StrettoError)) throw error
      }
    }
    this.#checkInvariants()
  }

  check(): void {
    this.#checkInvariants()
    if (this.#options.linearizable) this.#history.check()
  }

  async #run(caller: SimulatedCaller): Promise<void> {
    const { cluster } = this.#parts
    const running: Running = { process: caller.process, ended: false }
    this.#programs.push(running)
    try {
      await this.#options.program(this.#processOf(caller))
    } catch (error) {
      const own = error instanceof Violation
      cluster.fail(own ? error : new Violation('workload', `client ${caller.process}: ${thrownText(error)}`))
    }
    running.ended = true
  }

  #processOf(caller: SimulatedCaller): SimProcess {
    const { world } = this.#parts.cluster
    const random = world.random(`program ${caller.process}`)
    const machine = new MachineClient(caller.parts, caller.endpoints, { timeout: callMsMax })
    const client: SimClient = {
      propose: command => this.#yielding(caller, () => this.#propose(machine, caller, command)),
      query: (question, { consistency = 'linearizable' } = {}) =>
        this.#yielding(caller, () => this.#query(caller, question, consistency)),
      events: options => {
        const stream = machine.events(options)
        this.#streams.push(stream)
        if (this.#stopped) void stream.return!()
        return stream
      }
    }
    return {
      client,
      process: caller.process,
      random: below => random.below(below),
      sleep: ms => this.#sleep(caller, ms),
      now: () => world.now,
      running: () => !this.#stopped
    }
  }

  /** Every refusal takes some time, so that a program that retries immediately does not stop virtual time. */
  async #yielding<T>(caller: SimulatedCaller, call: () => Promise<T>): Promise<T> {
    try {
      return await call()
    } catch (error) {
      await caller.sleep(1)
      throw error
    }
  }

  /** The end of the run wakes all sleeping clients. A sleep after that takes its full time. */
  #sleep(caller: SimulatedCaller, ms: number): Promise<void> {
    const { world } = this.#parts.cluster
    return new Promise(resolve => {
      const wakeNow = (): void => void world.after(0, caller.processRun, resolve)
      if (!this.#stopped) this.#sleepers.add(wakeNow)
      world.after(Number.isFinite(ms) ? ms : 0, caller.processRun, () => {
        this.#sleepers.delete(wakeNow)
        resolve()
      })
    })
  }

  async #propose(
    machine: MachineClient,
    { process }: SimulatedCaller,
    command: Uint8Array
  ): Promise<Uint8Array | null> {
    refuseUnlessBytes(command, 'a command')
    const text = `propose ${formatBytes(command)}`
    const operation = this.#history.invoke(process, 'command', command, this.#now)
    const { bytes } = operation.input
    try {
      const { answer, revision } = await this.#calls.make(process, text, async () => {
        const proposed = await machine.propose(bytes)
        return new ObservedResult(proposed.answer, proposed.revision)
      })
      this.#addToDigest(answer)
      this.#history.executed(operation, answer, revision, this.#now)
      this.#acknowledged.push({ process, command: bytes, answer, revision })
      return answer
    } catch (error) {
      if (error instanceof StrettoError) this.#history.failed(operation, error, this.#now)
      throw error
    }
  }

  async #query(caller: SimulatedCaller, question: Uint8Array, consistency: QueryConsistency): Promise<Uint8Array> {
    refuseUnlessBytes(question, 'a question')
    const { process } = caller
    const stale = consistency === 'stale'
    const operation = stale ? null : this.#history.invoke(process, 'query', question, this.#now)
    const text = `${stale ? 'stale ' : ''}query ${formatBytes(question)}`
    let result: ObservedAnswer
    try {
      result = await this.#calls.make(process, text, async () => {
        return new ObservedAnswer(await queryNode(this.#parts.cluster, caller, question, consistency))
      })
    } catch (error) {
      if (operation !== null && error instanceof StrettoError) this.#history.failed(operation, error, this.#now)
      throw error
    }
    const { answer, context } = result
    const isAnswered = isBytes(answer)
    if (operation !== null) this.#history.answered(operation, isAnswered ? answer : 'refused', context, this.#now)
    if (!isAnswered) throw answer
    this.#addToDigest(answer)
    return answer
  }

  /**
   * Upgrades the nodes one by one. The first one is rolled back once in between, so that the earlier machine meets a
   * state that the new one has saved. Nodes that a fault keeps down get their program when they start again.
   */
  #scheduleUpgrades(): void {
    const { world, nodes } = this.#parts.cluster
    const { recorder, upgradeMs } = this.#options
    const stepMs = upgradeMs / (2 * nodes.length)
    const install = (node: SimNode, step: number, change: 'upgrade' | 'rollBack'): void => {
      world.after(step * stepMs, null, () => {
        recorder[change](node.id)
        if (node.processRun === null) return
        node.crash('killed')
        world.after(restartMs, null, () => node.start())
      })
    }
    if (nodes.length > 1) {
      const first = nodes[0]!
      install(first, 0, 'upgrade')
      // A run is short, so the new machine would otherwise not have saved a state by then.
      first.limits.flushAfterMs = stepMs / 10
      world.after(0.7 * stepMs, null, () => void (first.limits.flushAfterMs = first.usualLimits.flushAfterMs))
      install(first, 0.7, 'rollBack')
    }
    for (const [at, node] of nodes.entries()) install(node, at + 1, 'upgrade')
  }

  #scheduleInvariantCheck(): void {
    this.#parts.cluster.world.after(this.#options.everyMs, null, () => {
      try {
        this.#checkInvariants()
        this.#scheduleInvariantCheck()
      } catch (error) {
        this.#parts.cluster.fail(error as Error)
      }
    })
  }

  #checkInvariants(): void {
    const { cluster } = this.#parts
    const { invariants, recorder } = this.#options
    if (invariants.length === 0) return
    const machines = cluster.running.flatMap(node => {
      const machine = recorder.of(node)
      // A machine that is too old for the active version has not loaded the state.
      if (machine === null || (node.replicated?.version ?? 1) > (machine.inner.version ?? 1)) return []
      const { inner, revision } = machine
      const context = { time: node.node?.clusterTime ?? 0, version: node.replicated?.version ?? 1 }
      return {
        node: node.id,
        revision,
        version: context.version,
        query: (question: Uint8Array) => inner.query(new Uint8Array(question), context),
        save: () => inner.save({ version: context.version })
      }
    })
    const view = { now: this.#now, machines, acknowledged: this.#acknowledged }
    for (const invariant of invariants) runInvariants(view, invariant)
  }

  /** Results of the machines are part of the digest. */
  #addToDigest(answer: Uint8Array | null): void {
    const { world } = this.#parts.cluster
    for (const byte of answer ?? []) world.addToDigest(byte)
  }

  get #now(): number {
    return this.#parts.cluster.world.now
  }
}

function refuseUnlessBytes(value: unknown, what: string): void {
  if (!isBytes(value)) throw new StrettoError('BAD_REQUEST', `${what} is a Uint8Array`)
}

/** Results in a form that a trace can show. */
class ObservedResult {
  readonly answer: Uint8Array | null
  readonly revision: number

  constructor(answer: Uint8Array | null, revision: number) {
    this.answer = answer
    this.revision = revision
  }

  toJSON(): string {
    return formatResult(this.answer)
  }
}

class ObservedAnswer implements NodeAnswer {
  readonly answer: Uint8Array | StrettoError
  readonly context: QueryContext

  constructor({ answer, context }: NodeAnswer) {
    this.answer = answer
    this.context = context
  }

  toJSON(): string {
    return isBytes(this.answer) ? formatBytes(this.answer) : `refused: ${this.answer.code}`
  }
}
