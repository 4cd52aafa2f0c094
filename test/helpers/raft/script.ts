// Runs text scripts against cores: a line that begins with `> ` is a command, and the lines below it are
// the expected effects.
import { describeBlock, describeEnvelope } from '../../../lib/raft/describe.ts'
import type { Envelope } from '../../../lib/raft/message.ts'
import { formatLogId, lastIndexOf, type Membership, nodeIdOf } from '../../../lib/raft/types.ts'
import { describeChange, describePersist, describeStatus } from './describe.ts'
import { CoreCluster, fakeBlock, keyOf, type Member, membershipOf } from './raft-cluster.ts'

/** Runs the commands of a script. Returns the script with the present effects of each command. */
export function runScript(script: string): string {
  const stage = new Stage()
  const lines: string[] = []
  for (const line of script.split('\n')) {
    if (line.startsWith('> ')) lines.push(line, ...stage.run(line.slice(2).trim()))
    else if (line.startsWith('#') || line === '') lines.push(line)
  }
  return lines.join('\n')
}

type Arguments = readonly string[]

class Stage {
  #cluster = new CoreCluster({ count: 1 })
  #output: string[] = []
  /** Pairs `from->to` between which messages are dropped. */
  readonly #cuts = new Set<string>()

  run(text: string): string[] {
    this.#output = []
    const [name = '', ...rest] = text.split(/\s+/)
    const command = this.#commands[name]
    if (command === undefined) throw new Error(`no such command: ${text}`)
    command(rest)
    return this.#output
  }

  readonly #commands: Record<string, (rest: Arguments) => void> = {
    /** `nodes 3`, `nodes 4 voters=3`, `nodes 3 learners=3 seed=2`, `nodes 3 lease=300` */
    nodes: rest => this.#nodes(rest),
    /** `has 1 1 1 2`, `has 1 1 1 2 term=3`: member 1 starts with entries of terms 1, 1, 2, and in term 3. */
    has: rest => this.#has(rest),
    /** `campaign 1`: its election timer fires. */
    campaign: rest => this.#cluster.campaign(this.#member(rest[0])),
    /** `put 1`, `put 1 3`: proposes a block of one or three entries. */
    put: rest => {
      if (!this.#cluster.put(this.#member(rest[0]), Number(rest[1] ?? 1))) this.#say('not accepted')
    },
    /** `noop off`: new leaders propose no no-op until `noop on`. */
    noop: rest => {
      this.#cluster.proposesNoop = rest[0] === 'on'
    },
    read: rest => void this.#cluster.read(this.#member(rest[0])),
    /** `lease-read 1`: the read index that its lease gives at once. */
    'lease-read': rest => {
      const member = this.#member(rest[0])
      const index = member.core.leaseIndex(this.#cluster.timeOf(member))
      this.#say(index === null ? 'no lease' : `at ${index}`)
    },
    /**
     * `deliver`, `deliver 1->2`, `deliver 2`: delivers all messages sent so far, those of a pair, or those to a member.
     */
    deliver: rest => this.#deliver(rest[0] ?? '', false),
    /** Like `deliver`, but the messages will be delivered again. */
    repeat: rest => this.#deliver(rest[0] ?? '', true),
    /** `drop`, `drop 1->2`, `drop 2`: drops them instead. */
    drop: rest => this.#take(rest[0] ?? '').forEach(envelope => this.#say(`lost: ${describeEnvelope(envelope)}`)),
    /** Delivers all messages and those that they cause, but none across a cut. */
    stabilize: () => this.#cluster.settle(envelope => this.#passes(envelope)),
    /** `run 500`: advances time by 500 ms. */
    run: rest => this.#cluster.run(Number(rest[0]), envelope => this.#passes(envelope)),
    /** `quiet run 500`, `quiet stabilize`: the same without output. */
    quiet: rest => this.#quietly(rest),
    /** `wait 500`: advances time without firing timers. */
    wait: rest => {
      this.#cluster.now += Number(rest[0])
    },
    /** `cut 1->2`, `cut 1-2`, `cut 1`: cuts one direction, both, or all links of a member. */
    cut: rest => rest.forEach(pair => this.#cut(pair)),
    heal: () => this.#cuts.clear(),
    crash: rest => this.#cluster.crash(this.#member(rest[0]), Number(rest[1] ?? 0)),
    restart: rest => this.#cluster.restart(this.#member(rest[0])),
    /** `slow 2`: its writes stay pending until `flush 2`, or `flush 2 1` for the oldest one. */
    slow: rest => {
      this.#member(rest[0]).slow = true
    },
    flush: rest => {
      const member = this.#member(rest[0])
      this.#cluster.flush(member, Number(rest[1] ?? member.writes.length))
    },
    /** `corrupt 2 5`: it restarts, and detects that its disk has lost all entries above 5. */
    corrupt: rest => this.#corrupt(this.#member(rest[0]), Number(rest[1])),
    /** `compact 1 5`: compacts its log up to entry 5. */
    compact: rest => this.#cluster.compact(this.#member(rest[0]), Number(rest[1])),
    transfer: rest => {
      const to = rest[1] === undefined ? null : keyOf(Number(rest[1]))
      this.#cluster.step(this.#member(rest[0]), { kind: 'transfer', to })
    },
    /** `closed 2 1`: member 1 has closed its link to member 2. */
    closed: rest => this.#cluster.step(this.#member(rest[0]), { kind: 'link-closed', peer: keyOf(Number(rest[1])) }),
    unreachable: rest =>
      this.#cluster.step(this.#member(rest[0]), { kind: 'unreachable', peer: keyOf(Number(rest[1])) }),
    connected: rest => {
      const peer = keyOf(Number(rest[1]))
      this.#cluster.step(this.#member(rest[0]), { kind: 'peer-connected', peer, boot: Number(rest[2]) })
    },
    /** `change 1 voters=1,2 learners=4`: requests this configuration from leader 1. */
    change: rest => void this.#cluster.change(this.#member(rest[0]), parseMembership(rest.slice(1))),
    log: () => this.#log(),
    status: rest => this.#status(rest)
  }

  #nodes(rest: Arguments): void {
    const named = new Map(rest.slice(1).map(pair => pair.split('=') as [string, string]))
    const count = Number(rest[0])
    this.#cluster = new CoreCluster({
      count,
      voters: Number(named.get('voters') ?? count),
      seed: Number(named.get('seed') ?? 1),
      learners: (named.get('learners') ?? '').split(',').filter(Boolean).map(Number),
      config: { leaseMs: Number(named.get('lease') ?? 0) }
    })
    this.#listen()
  }

  #listen(): void {
    this.#cluster.onSend = envelope => this.#say(describeEnvelope(envelope))
    this.#cluster.onReady = (member, ready) => {
      const { role, term } = member.core.status
      const name = `n${Number(member.key.slice(member.key.indexOf('.') + 1))}`
      if (ready.changed) this.#say(`${name} is ${role} of term ${term}`)
      if (ready.persist !== null) this.#say(`${name} ${describePersist(ready.persist)}`)
      if (ready.commit !== null) this.#say(`${name} commit ${ready.commit}`)
      for (const { ticket, index } of ready.reads) this.#say(`${name} read ${ticket} at ${index}`)
      for (const { ticket } of ready.refused) this.#say(`${name} refuses ${ticket}`)
      for (const outcome of ready.changeResults) this.#say(`${name} ${describeChange(outcome)}`)
      if (ready.offer !== null) this.#say(`${name} installs a snapshot of ${formatLogId(ready.offer.meta.last)}`)
    }
  }

  #has(rest: Arguments): void {
    const member = this.#member(rest[0])
    const seen = rest.find(word => word.startsWith('term='))
    const terms = rest
      .slice(1)
      .filter(word => word !== seen)
      .map(Number)
    const term = seen === undefined ? (terms.at(-1) ?? 0) : Number(seen.slice(5))
    for (const [at, term] of terms.entries()) {
      const previous = { index: at, chain: member.disk.blocks.at(-1)?.chain ?? 0 }
      member.disk.blocks.push(fakeBlock(previous, term, 0))
    }
    member.disk.hard = { term, vote: null }
    this.#cluster.checker.appended(member, member.disk.blocks)
    this.#cluster.restart(member)
  }

  #corrupt(member: Member, index: number): void {
    this.#cluster.crash(member)
    const { disk } = member
    const last = disk.blocks.at(-1)
    if (last !== undefined) disk.acknowledged = { term: last.term, index: lastIndexOf(last) }
    disk.logIntact = false
    disk.blocks = disk.blocks.filter(block => lastIndexOf(block) <= index)
    this.#cluster.restart(member)
  }

  #deliver(which: string, keep: boolean): void {
    const taken = this.#take(which)
    if (keep) this.#cluster.network.unshift(...taken)
    for (const envelope of taken) {
      const member = this.#cluster.members.get(envelope.to)
      if (member !== undefined) this.#cluster.step(member, { kind: 'receive', envelope })
    }
  }

  #take(which: string): Envelope[] {
    const [from, to] = which.includes('->')
      ? which.split('->').map(Number)
      : [null, which === '' ? null : Number(which)]
    const taken = (envelope: Envelope): boolean =>
      (from === null || from === undefined || envelope.from === keyOf(from)) &&
      (to === null || to === undefined || envelope.to === keyOf(to))
    const found = this.#cluster.network.filter(taken)
    this.#cluster.network = this.#cluster.network.filter(envelope => !taken(envelope))
    return found
  }

  #cut(pair: string): void {
    const numbers = [...this.#cluster.members.keys()].map((_, at) => at + 1)
    if (pair.includes('->')) this.#cuts.add(pair)
    else if (pair.includes('-')) {
      const [a, b] = pair.split('-')
      this.#cuts.add(`${a}->${b}`).add(`${b}->${a}`)
    } else for (const other of numbers) this.#cuts.add(`${pair}->${other}`).add(`${other}->${pair}`)
  }

  #passes({ from, to }: Envelope): boolean {
    const number = (key: string): number => Number(key.slice(key.indexOf('.') + 1))
    return !this.#cuts.has(`${number(from)}->${number(to)}`)
  }

  #quietly(rest: Arguments): void {
    const before = this.#output
    this.#output = []
    this.#commands[rest[0]!]!(rest.slice(1))
    this.#output = before
  }

  #log(): void {
    for (const member of this.#cluster.members.values()) {
      const { base, commit } = member.core.status
      const blocks = member.blocks.map(describeBlock).join(' ')
      this.#say(`${this.#name(member)}: ${formatLogId(base)} | ${blocks} | commit=${commit}`)
    }
  }

  #status(rest: Arguments): void {
    for (const member of rest.length > 0 ? [this.#member(rest[0])] : this.#cluster.members.values()) {
      this.#say(member.up ? describeStatus(member.core.status) : `${this.#name(member)} is down`)
    }
  }

  #member(name: string | undefined): Member {
    const member = this.#cluster.members.get(keyOf(Number(name)))
    if (member === undefined) throw new Error(`no such member: ${name}`)
    return member
  }

  #name(member: Member): string {
    return nodeIdOf(member.key)
  }

  #say(line: string): void {
    this.#output.push(line)
  }
}

function parseMembership(rest: Arguments): Membership {
  const named = new Map(rest.map(pair => pair.split('=') as [string, string]))
  const keys = (name: string): number[] => (named.get(name) ?? '').split(',').filter(Boolean).map(Number)
  return membershipOf(keys('voters'), named.has('outgoing') ? keys('outgoing') : null, keys('learners'))
}
