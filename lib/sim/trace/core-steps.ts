// Reports every step of the consensus cores of a run, to check the run against a model. Names follow the trace events
// of etcd-io/raft (docs/internals/core-steps.md).
import type { RaftCore } from '../../raft/core.ts'
import type { Input } from '../../raft/interface.ts'
import type { Envelope, Message } from '../../raft/message.ts'
import {
  type Index,
  type LogId,
  lastIndexOf,
  type MemberKey,
  type Membership,
  type Role,
  type Term
} from '../../raft/types.ts'

export interface CoreStep {
  readonly name: string
  readonly nid: MemberKey
  /** `vote`: `0` for none. */
  readonly state: { readonly term: Term; readonly vote: string; readonly commit: Index }
  readonly role: (typeof roleNames)[Role]
  readonly log: Index
  readonly logTerm: Term
  readonly disk: { readonly term: Term; readonly vote: string; readonly log: Index }
  readonly intact: boolean
  readonly conf: readonly [voters: readonly MemberKey[], outgoing: readonly MemberKey[]]
  readonly learners: readonly MemberKey[]
  readonly msg?: CoreMessage
}

export interface CoreMessage {
  readonly type: string
  readonly term: Term
  readonly from: MemberKey
  readonly to: MemberKey
  readonly index?: Index
  readonly logTerm?: Term
  readonly entries?: number
  readonly commit?: Index
  readonly reject?: boolean
  readonly rejectHint?: Index
  readonly context?: number
}

interface CoreFacts {
  readonly term: Term
  readonly vote: MemberKey | null
  readonly commit: Index
  readonly last: LogId
  readonly role: Role
  readonly membership: Membership
}

const roleNames = {
  follower: 'StateFollower',
  learner: 'StateFollower',
  'pre-candidate': 'StatePreCandidate',
  candidate: 'StateCandidate',
  leader: 'StateLeader'
} as const satisfies Record<Role, string>

/** The step as one JSON object on a line. */
export const lineOf = (step: CoreStep): string => `${JSON.stringify(step)}\n`

type Saved = Pick<CoreStep['disk'], 'term' | 'vote'>

/** Turns the inputs and outputs of each Raft core into steps that a model can check. */
export class CoreStepReporter {
  readonly #report: (step: CoreStep) => void
  /** Term and vote on the disk of each node. */
  readonly #saved = new WeakMap<RaftCore, Saved>()

  constructor(report: (step: CoreStep) => void) {
    this.#report = report
  }

  /** Follows a core from its creation on; it does not notice. */
  observe(core: RaftCore): void {
    const step = core.step.bind(core)
    const ready = core.ready.bind(core)
    const append = core.append.bind(core)
    const snapshotMessage = core.snapshotMessage.bind(core)
    const { term, vote } = core.stateSummary()
    this.#saved.set(core, { term, vote: vote ?? '0' })
    const writes: { readonly writeId: number; readonly saved: Saved }[] = []
    this.#event(core, 'InitState')
    core.step = (input, now) => {
      if (input.kind === 'persisted') {
        while (writes.length > 0 && writes[0]!.writeId <= input.writeId) this.#saved.set(core, writes.shift()!.saved)
      }
      const before = factsOf(core)
      if (input.kind === 'receive') this.#message(core, 'Receive', input.envelope)
      step(input, now)
      this.#changes(core, input, before)
    }
    core.ready = () => {
      const before = factsOf(core)
      const result = ready()
      const persist = result?.persist ?? null
      if (persist !== null && persist.hardState !== null) {
        const { term, vote } = persist.hardState
        writes.push({ writeId: persist.writeId, saved: { term, vote: vote ?? '0' } })
      }
      this.#changes(core, null, before)
      for (const envelope of result?.send ?? []) this.#message(core, 'Send', envelope)
      if (result !== null) this.#event(core, 'Ready')
      return result
    }
    core.append = (...parts) => this.#sent(core, append(...parts))
    core.snapshotMessage = (...parts) => this.#sent(core, snapshotMessage(...parts))
  }

  #sent(core: RaftCore, envelope: Envelope): Envelope {
    this.#message(core, 'Send', envelope)
    return envelope
  }

  #changes(core: RaftCore, input: Input | null, before: CoreFacts): void {
    const after = factsOf(core)
    if (after.role !== before.role || after.term !== before.term) {
      const name = roleNames[after.role].replace('State', 'Become')
      this.#event(core, name)
    }
    if (input?.kind === 'propose') this.#event(core, input.block.membership === null ? 'Replicate' : 'ChangeConf')
    if (after.membership !== before.membership) this.#event(core, 'ApplyConfChange')
    if (after.commit !== before.commit) this.#event(core, 'Commit')
  }

  #message(core: RaftCore, direction: 'Send' | 'Receive', { from, to, term, message }: Envelope): void {
    const { name, type, ...fields } = describe(message)
    this.#event(core, `${direction}${name}`, { type, term, from, to, ...fields })
  }

  #event(core: RaftCore, name: string, msg?: CoreMessage): void {
    const { term, vote, commit, last, role, membership } = factsOf(core)
    this.#report({
      name,
      nid: core.status.self,
      state: { term, vote: vote ?? '0', commit },
      role: roleNames[role],
      log: last.index,
      logTerm: last.term,
      disk: { ...this.#saved.get(core)!, log: core.status.durable },
      intact: core.status.logIntact,
      conf: [membership.voters, membership.outgoing ?? []],
      learners: membership.learners,
      ...(msg && { msg })
    })
  }
}

function factsOf(core: RaftCore): CoreFacts {
  const { term, commit, last, role, membership } = core.status
  return { term, vote: core.stateSummary().vote, commit, last, role, membership }
}

type MessageFacts = Pick<CoreStep, 'name'> & Omit<CoreMessage, 'term' | 'from' | 'to'>

function describe(message: Message): MessageFacts {
  switch (message.kind) {
    case 'vote': {
      const { pre, last } = message
      return { name: 'RequestVoteRequest', type: pre ? 'MsgPreVote' : 'MsgVote', logTerm: last.term, index: last.index }
    }
    case 'vote-reply': {
      const { pre, granted } = message
      return { name: 'RequestVoteResponse', type: pre ? 'MsgPreVoteResp' : 'MsgVoteResp', reject: !granted }
    }
    case 'append': {
      const { prev, blocks, commit } = message
      const entries = blocks.length === 0 ? 0 : lastIndexOf(blocks.at(-1)!) - prev.index
      const facts = { type: 'MsgApp', logTerm: prev.term, index: prev.index, entries, commit }
      return { name: 'AppendEntriesRequest', ...facts }
    }
    case 'append-reply': {
      const { match, reject } = message
      const facts = { type: 'MsgAppResp', index: reject?.index ?? match, reject: reject !== null }
      return { name: 'AppendEntriesResponse', ...facts, ...(reject !== null && { rejectHint: reject.hint.index }) }
    }
    case 'snapshot': {
      const { last } = message.meta
      return { name: 'Snapshot', type: 'MsgSnap', logTerm: last.term, index: last.index }
    }
    case 'snapshot-reply':
      return { name: 'SnapshotResponse', type: 'MsgSnapStatus', index: message.installed }
    case 'timeout-now':
      return { name: 'TimeoutNow', type: 'MsgTimeoutNow' }
    case 'read-index':
      return { name: 'ReadIndexRequest', type: 'MsgReadIndex', context: message.number }
    case 'read-index-reply':
      // A model checker cannot read null.
      return {
        name: 'ReadIndexResponse',
        type: 'MsgReadIndexResp',
        context: message.number,
        reject: message.index === null,
        ...(message.index !== null && { index: message.index })
      }
  }
}
