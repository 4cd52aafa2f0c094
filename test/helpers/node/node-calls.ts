// Callers of one node. Checks that each gets one response with the outcome of its record, and that reads see
// acknowledged writes.
import { codeOfNumber } from '../../../lib/base/errors/errors.ts'
import type { ReadConditions } from '../../../lib/node/node-parts.ts'
import type { WriteResult } from '../../../lib/node/write-result.ts'
import { packScan } from '../../../lib/protocol/kv/queries.ts'
import { pack, unpack } from '../../../lib/protocol/msgpack.ts'
import type { Index, LogId } from '../../../lib/raft/types.ts'
import { bytes, type Plain, plain } from '../../state/kv/harness.ts'
import type { Executed } from '../machine/checked-kv-history.ts'
import { commandResultAt } from '../machine/command-results.ts'
import type { Proposal } from '../machine/kv-proposals.ts'
import { packReadRequest } from '../machine/pack-read-request.ts'
import type { ArbitraryOrderNode, NodeRun } from './arbitrary-order-node.ts'

interface Caller {
  readonly what: string
  readonly run: NodeRun | null
  readonly proposal: Proposal | null
  answers: number
}

interface Cluster {
  /** The highest known commit index. */
  readonly committed: () => Index
  /** Number of voters that have this record on disk, and of all voters. */
  readonly holders: (id: LogId) => readonly [number, number]
}

/** Longer than any run, milliseconds. */
export const patientMs = 60_000

const names = ['k0', 'k1', 'k2', 'n']
const question = pack(names.map(name => packReadRequest({ op: 'get', key: bytes(name), atRevision: 0 })))
const whole = { from: bytes(''), to: null, limit: 0, keysOnly: false, atRevision: 0 }

export class NodeCalls {
  readonly problems: string[] = []
  /** Number of callers by outcome. */
  readonly ends = new Map<string, number>()
  readonly #node: ArbitraryOrderNode
  readonly #cluster: Cluster
  readonly #callers: Caller[] = []
  /** By name of a command: whether an attempt may have been applied. */
  readonly #mayApply = new Map<string, boolean>()
  readonly #unanswered = new Set<string>()
  readonly #committed: Proposal[] = []
  /** The highest acknowledged index, and the highest acknowledged revision. */
  #acked: Index = 0
  #ackedRevision = 1

  constructor(node: ArbitraryOrderNode, cluster: Cluster) {
    this.#node = node
    this.#cluster = cluster
  }

  /** Callers without a response, in the present run or in `run`. */
  waiting(run: NodeRun | null = this.#node.run): readonly string[] {
    return this.#callers.filter(caller => caller.run === run && caller.answers === 0).map(({ what }) => what)
  }

  write(proposal: Proposal): void {
    const { run } = this.#node
    if (run?.node == null) return
    const caller = this.#caller(`a write of ${nameOf(proposal)}`, proposal)
    run.node.write(proposal.bytes, result => {
      this.#answered(caller, result.kind === 'refused' ? `${result.code} ${result.fate}` : result.kind)
      this.#checkWrite(proposal, result)
    })
  }

  /** An invalid proposal is refused at once. */
  writeNothing(): void {
    const { run } = this.#node
    if (run?.node == null) return
    const caller = this.#caller('a write of nothing')
    run.node.write(new Uint8Array(9), result => {
      this.#answered(caller, 'nothing')
      if (result.kind !== 'refused' || result.fate !== 'not-applied') this.problems.push('nothing was taken in')
    })
  }

  /** Records the outcome of a proposal at another node. */
  elsewhere(proposal: Proposal, fate: 'committed' | 'unknown' | 'not-applied'): void {
    this.#end(`elsewhere ${fate}`)
    this.#tried(proposal, fate !== 'not-applied')
    if (fate === 'committed' && !proposal.inOrder) this.#committed.push(proposal)
  }

  read(terms: Pick<ReadConditions, 'consistency' | 'leastIndex' | 'timeoutMs'>, scans: boolean): void {
    const { run } = this.#node
    if (run?.node == null) return
    const { node } = run
    const isLinearizable = terms.consistency === 'linearizable'
    const least = Math.max(terms.leastIndex, isLinearizable ? Math.max(this.#acked, this.#cluster.committed()) : 0)
    const leastRevision = isLinearizable ? this.#ackedRevision : 0
    const caller = this.#caller(`a read from ${least} on`)
    node.read({ ...terms, until: null }, error => {
      this.#answered(caller, error === null ? 'read' : `read ${(error as { code?: string }).code}`)
      if (error !== null) {
        const isLate = (error as { code?: string }).code === 'TIMED_OUT'
        if (isLate && terms.timeoutMs === patientMs) this.problems.push('all faults have passed, and a read is late')
        return
      }
      if (node.applied < least) this.problems.push(`a read at ${node.applied} that was to see ${least}`)
      if (scans) this.#scan(run, leastRevision)
      else this.#query(run, leastRevision)
    })
  }

  /** Checks all outcomes. Call it when the node has applied everything that is committed. */
  checkOutcomes(): void {
    for (const { what, run, answers, proposal } of this.#callers) {
      if (answers === 0 && proposal !== null) for (const name of namesOf(proposal)) this.#unanswered.add(name)
      const mayBeSilent = run !== this.#node.run && run?.process.over === true
      if (answers > 1 || (answers === 0 && !mayBeSilent)) this.problems.push(`${what} was answered ${answers} times`)
    }
    const executed = new Map<string, Executed[]>()
    for (const one of this.#node.history.executed) {
      const name = `${one.session}-${one.serial}`
      const all = executed.get(name)
      if (all === undefined) executed.set(name, [one])
      else this.problems.push(`${name} was executed twice`)
    }
    for (const [name, mayApply] of this.#mayApply) {
      // A proposal that an earlier run never answered may have been applied as well.
      if (!mayApply && !this.#unanswered.has(name) && executed.has(name))
        this.problems.push(`${name} was said not to be applied, and is`)
    }
    for (const proposal of this.#committed) {
      const missing = namesOf(proposal).filter(name => !executed.has(name))
      if (missing.length > 0) this.problems.push(`${missing.join()} was acknowledged and is lost`)
    }
  }

  #checkWrite(proposal: Proposal, result: WriteResult): void {
    if (result.kind === 'refused') {
      this.#tried(proposal, result.fate === 'unknown')
      return
    }
    if (result.kind === 'relayed') {
      this.elsewhere(proposal, Buffer.from(result.bytes).toString() as 'committed')
      return
    }
    const { answer } = result
    const [held, of] = this.#cluster.holders(answer)
    if (2 * held <= of) this.problems.push(`${nameOf(proposal)} was acknowledged while ${held} of ${of} disks held it`)
    if (answer.refused !== null) {
      this.#tried(proposal, answer.refused.fate === 'unknown')
      return
    }
    this.#tried(proposal, true)
    this.#acked = Math.max(this.#acked, answer.index)
    const executed = this.#node.history.executed.filter(one => one.session === proposal.session)
    for (let at = 0; at < proposal.count; at++) {
      const { status, revision } = commandResultAt(answer, at)
      const one = executed.find(({ serial }) => serial === proposal.serial + at)
      if (one === undefined || one.said[0] !== status || one.said[1] !== revision) {
        this.problems.push(`${nameOf(proposal)} was answered ${codeOfNumber(status)} at ${revision} for number ${at}`)
      }
      if (status === 0) this.#ackedRevision = Math.max(this.#ackedRevision, revision)
    }
    this.#committed.push(proposal)
  }

  #query({ kv, process }: NodeRun, least: number): void {
    const caller = this.#caller('a query')
    kv.query(question, (error, answer) => {
      if (process.over) return
      this.#answered(caller, 'query')
      if (error !== null) return void this.problems.push(`a query failed: ${error.message}`)
      const [revision, ...entries] = unpack(answer) as [number, ...Parameters<typeof plain>]
      const state = this.#node.history.at(revision)
      const wanted = JSON.stringify(names.map(name => state?.get(name) ?? null))
      const read = JSON.stringify(entries.map(plain))
      if (revision < least || read !== wanted) {
        this.problems.push(`a query from ${least} on said ${read} at ${revision}, where it was ${wanted}`)
      }
    })
  }

  #scan({ kv, process }: NodeRun, least: number): void {
    const caller = this.#caller('a scan')
    const source = kv.scan(packScan({ ...whole, reverse: least % 2 === 1 }))
    const entries: Plain[] = []
    const next = (): void => {
      source.page(60, (error, page) => {
        if (process.over) return
        if (error !== null) return void this.problems.push(`a scan failed: ${error.message}`)
        const [revision, ...found] = unpack(page.bytes) as [number, ...Parameters<typeof plain>]
        for (const each of found) entries.push(plain(each)!)
        if (!page.last) return next()
        this.#answered(caller, 'scan')
        this.#checkScan(entries, revision, least)
      })
    }
    next()
  }

  #checkScan(entries: readonly Plain[], revision: number, least: number): void {
    const state = [...(this.#node.history.at(revision)?.values() ?? [])]
    const wanted = state.toSorted((a, b) => (a.key < b.key ? -1 : 1))
    if (least % 2 === 1) wanted.reverse()
    if (revision < least || JSON.stringify(entries) !== JSON.stringify(wanted)) {
      this.problems.push(`a scan from ${least} on said ${JSON.stringify(entries)} at ${revision}`)
    }
  }

  #tried(proposal: Proposal, mayApply: boolean): void {
    for (const name of namesOf(proposal)) this.#mayApply.set(name, mayApply || this.#mayApply.get(name) === true)
  }

  #caller(what: string, proposal: Proposal | null = null): Caller {
    const caller = { what, run: this.#node.run, proposal, answers: 0 }
    this.#callers.push(caller)
    return caller
  }

  #answered(caller: Caller, how: string): void {
    caller.answers++
    this.#end(how)
    if (caller.run?.process.over === true) this.problems.push(`${caller.what} was answered after the end`)
  }

  #end(how: string): void {
    this.ends.set(how, (this.ends.get(how) ?? 0) + 1)
  }
}

function nameOf({ session, serial }: Proposal): string {
  return `${session}-${serial}`
}

function namesOf({ session, serial, count }: Proposal): string[] {
  return Array.from({ length: count }, (_, at) => `${session}-${serial + at}`)
}
