// Follows a run of the consensus cores in the model: tells whether it is a behaviour of the model, step by step.
//
// Each step of a core says what state its node has afterwards. Where the node of the model has another one, rules must
// lead there. Then the fact that the message of the step carries must be true, and be on the disk of the node.
import type { CoreMessage, CoreStep } from '../../../lib/sim/trace/core-steps.ts'
import { isSame } from './membership.ts'
import type { PlantedError } from './planted.ts'
import { formatStep, type Step, take } from './rules.ts'
import { brokenRule } from './safety.ts'
import { joined, leadershipOf, type Node, nobody, type State, startState } from './state.ts'

export class RunFollower {
  #state: State | null = null
  readonly #planted: PlantedError | null
  /** Of each node, the last entries that it has received. Its next step shows whether it took them. */
  readonly #received = new Map<string, CoreMessage>()
  /** The step that is being followed. */
  #step!: CoreStep
  steps = 0
  /** Why the run is no behaviour of the model. */
  refusal: string | null = null

  constructor(planted: PlantedError | null = null) {
    this.#planted = planted
  }

  /** To be called with each step of the run, in order. After a refusal it does nothing. */
  follow(step: CoreStep): void {
    if (this.refusal !== null || (step.name === 'Ready' && !this.#received.has(step.nid))) return
    this.#step = step
    try {
      this.#follow(step)
    } catch (error) {
      if (!(error instanceof Refusal)) throw error
      this.refusal = `step ${this.steps}, ${error.message}\n${JSON.stringify(step)}`
    }
  }

  #follow(step: CoreStep): void {
    this.steps++
    this.#state ??= startState(this.#planted, step.conf[0])
    const { nid, name, msg } = step
    if (name === 'InitState') this.#start()
    else {
      this.#takeReceived()
      this.#reach()
    }
    this.#compare()
    if (msg?.from === nid) this.#send(msg)
    else if (msg?.type === 'MsgApp') this.#received.set(nid, msg)
    // What breaks a rule remains visible.
    if (['InitState', 'BecomeLeader', 'BecomeFollower', 'Commit'].includes(name)) this.#checkSafety()
  }

  #checkSafety(): void {
    const broken = brokenRule(this.#state!)
    if (broken !== null) this.#refuse(`the run breaks a rule: ${broken}`)
  }

  get #node(): Node {
    return this.#state!.nodes[this.#step.nid]!
  }

  #take(...step: Step): void {
    const next = take(this.#state!, step)
    if (next === undefined) this.#refuse(`no rule allows: ${formatStep(step)}`)
    this.#state = next
  }

  /** As `#take`, for a step that others rely on: what the node promises by it is on its disk. */
  #takeDurably(...step: Step): void {
    const { promised } = this.#node
    this.#take(...step)
    if (this.#node.promised === promised) return
    const { term, vote, log } = this.#node.promised
    const { disk } = this.#step
    if (term !== disk.term || vote !== disk.vote || log.end.index > disk.log)
      this.#refuse(`its disk is behind: ${formatStep(step)}`)
  }

  #start(): void {
    const { nid, state, log, logTerm, intact } = this.#step
    this.#received.delete(nid)
    if (this.#state!.nodes[nid] === undefined) this.#state = joined(this.#state!, nid)
    if (intact && this.#node.corruption !== null) this.#takeDurably('trustLog', nid)
    if (state.commit > this.#node.commit) this.#takeSnapshot(state.commit)
    const end = { term: logTerm, index: log }
    this.#take('restart', nid, { ...state, end, isCorrupt: !intact })
  }

  /** A node that installs a snapshot starts again with it. */
  #takeSnapshot(index: number): void {
    const { nid } = this.#step
    const term = this.#state!.terms.findIndex(({ commit }) => commit >= index)
    if (this.#node.role !== 'follower') this.#take('enterTerm', nid, this.#node.term)
    this.#take('installSnapshot', nid, term, index)
  }

  /** Entries that the node has received are in its log by now, or it had to refuse them. */
  #takeReceived(): void {
    const { nid } = this.#step
    const message = this.#received.get(nid)
    this.#received.delete(nid)
    if (message === undefined || message.term < this.#node.term) return
    const { term, index = 0, logTerm = 0, entries = 0, commit = 0 } = message
    if (this.#node.log.holds({ term: logTerm, index })) this.#take('follow', nid, term, index, index + entries, commit)
    else this.#take('enterTerm', nid, term)
  }

  /** Takes steps to the state that the node has in the run. */
  #reach(): void {
    const { nid, name, role, log, state, conf, learners, intact } = this.#step
    const { term, vote, commit } = state
    // A leader that is no voter any more commits that, then steps down.
    if (this.#node.role === 'leader' && commit > this.#node.commit) this.#takeDurably('commit', nid, commit)
    if (vote === nid && term > this.#node.term) {
      if (term > this.#node.term + 1) this.#take('enterTerm', nid, term - 1)
      this.#take('campaign', nid)
    } else if (vote !== nobody && (term !== this.#node.term || vote !== this.#node.vote))
      this.#take('grantVote', nid, term, vote)
    else if (term !== this.#node.term) this.#take('enterTerm', nid, term)
    if (role === 'StateLeader' && this.#node.role === 'candidate') this.#takeDurably('win', nid)
    if (roleOf(role) === 'follower' && this.#node.role !== 'follower') this.#take('enterTerm', nid, term)
    if (name === 'Replicate') this.#take('propose', nid, log)
    if (name === 'ChangeConf') {
      if (this.#node.log.membership.outgoing.length > 0) this.#take('finishChange', nid)
      else this.#take('beginChange', nid, conf[0], learners)
    }
    if (commit > this.#node.commit) this.#take('learnCommit', nid, commit)
    if (intact && this.#node.corruption !== null) this.#takeDurably('trustLog', nid)
  }

  #compare(): void {
    const { term, vote, commit, role, log, corruption } = this.#node
    const { voters, outgoing, learners } = log.membership
    const { state, conf, intact, ...step } = this.#step
    const isEqual =
      term === state.term &&
      vote === state.vote &&
      commit === state.commit &&
      role === roleOf(step.role) &&
      log.end.term === step.logTerm &&
      log.end.index === step.log &&
      (corruption === null) === intact &&
      isSame(voters, conf[0]) &&
      isSame(outgoing, conf[1]) &&
      isSame(learners, step.learners)
    if (isEqual) return
    const model = { term, vote, commit, role, end: log.end, voters, outgoing, learners, intact: corruption === null }
    this.#refuse(`the model comes to another state: ${JSON.stringify(model)}`)
  }

  /** What a message says is true when it is sent. */
  #send(message: CoreMessage): void {
    const { nid } = this.#step
    const { type, term, to, index = 0, logTerm = 0, entries = 0, commit = 0, reject = false } = message
    const { role, log, ...node } = this.#node
    const end = { term: logTerm, index }
    const isLeading = role === 'leader' && term === node.term && log.holds(end)
    if (type === 'MsgVote') {
      this.#require(term === node.term && log.holds(end) && index === log.end.index, 'it has another log')
      this.#takeDurably('requestVotes', nid)
    } else if (type === 'MsgVoteResp' && !reject) {
      this.#require(term === node.term && to === node.vote, 'it has not given this vote')
      this.#takeDurably('sendVote', nid)
    } else if (type === 'MsgApp') {
      const isHeld = commit === node.commit && index + entries <= log.end.index
      this.#require(isLeading && isHeld, 'it does not lead with these entries')
    } else if (type === 'MsgSnap') {
      this.#require(isLeading && index <= node.commit, 'it has not committed this snapshot')
    } else if (type === 'MsgAppResp' && !reject && index > 0) {
      const { leaders } = leadershipOf(this.#state!, term)
      this.#require(term === node.term && leaders.includes(to), 'it acknowledges to another node than the leader')
      this.#takeDurably('acknowledge', nid, index)
    }
  }

  #require(isTrue: boolean, otherwise: string): void {
    if (!isTrue) this.#refuse(otherwise)
  }

  #refuse(reason: string): never {
    throw new Refusal(reason)
  }
}

class Refusal extends Error {}

const roleOf = (name: CoreStep['role']): Node['role'] =>
  name === 'StateLeader' ? 'leader' : name === 'StateCandidate' ? 'candidate' : 'follower'
