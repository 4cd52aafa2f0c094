// Leases: the clocks deviate as far as allowed, and a leader with a lease always knows of every committed entry.
import { t } from 'tap'
import { Random } from '../../lib/base/random.ts'
import { leaseMsDefault } from '../../lib/raft/config.ts'
import type { Envelope } from '../../lib/raft/message.ts'
import { CoreCluster, type Member, membershipOf } from '../helpers/raft/raft-cluster.ts'

const runs = Number(process.env['FC_RUNS'] ?? 300)
const eventsPerRun = 300

/** Leaders lose contact and others campaign at once; voters restart; some messages are late. */
class Stage {
  readonly cluster: CoreCluster
  readonly #random: Random
  #cutOff: Member | null = null
  #late: { readonly envelope: Envelope; readonly at: number }[] = []

  /** `speeds`: each clock runs at one of them. */
  constructor(count: number, seed: number, speeds: readonly number[]) {
    this.#random = new Random(seed, 'leases')
    const rates = Array.from({ length: count }, () => speeds[this.#random.below(speeds.length)]!)
    this.cluster = new CoreCluster({ count, seed, rates, config: { leaseMs: leaseMsDefault } })
    this.cluster.run(2_000)
  }

  /** The violation of a run, null for none. */
  run(): Error | null {
    try {
      for (let event = 0; event < eventsPerRun; event++) this.act()
      return null
    } catch (error) {
      return error as Error
    }
  }

  act(): void {
    const { cluster } = this
    const random = this.#random
    const members = [...cluster.members.values()]
    const member = random.below(2) === 0 ? members[random.below(members.length)]! : (cluster.leader ?? members[0]!)
    const kind = random.below(100)
    if (kind < 45) this.#pass(random.below(60))
    else if (kind < 60) cluster.put(cluster.leader ?? member)
    else if (kind < 70) cluster.read(member)
    else if (kind < 80) cluster.restart(member)
    else if (kind < 90) this.#loseContact(member)
    else if (kind < 94) cluster.step(member, { kind: 'transfer', to: null })
    else if (kind < 97 && members.length > 3) this.#change()
    else this.#cutOff = null
    this.#pass(0)
  }

  /** Its links are closed, as by a router, and it does not notice. */
  #loseContact(member: Member): void {
    this.#cutOff = member
    this.cluster.closeLinks(member)
  }

  #change(): void {
    const { leader } = this.cluster
    const numbers = [1, 2, 3, 4, 5].filter(() => this.#random.below(3) > 0)
    if (leader !== undefined && numbers.length > 0) this.cluster.change(leader, membershipOf(numbers))
  }

  #pass(ms: number): void {
    const { cluster } = this
    const due = this.#late.filter(({ at }) => at <= cluster.now)
    this.#late = this.#late.filter(({ at }) => at > cluster.now)
    cluster.network.push(...due.map(({ envelope }) => envelope))
    const prompt = new Set(due.map(({ envelope }) => envelope))
    cluster.run(ms, envelope => {
      if (envelope.from === this.#cutOff?.key || envelope.to === this.#cutOff?.key) return false
      if (prompt.has(envelope) || this.#random.below(8) > 0) return true
      this.#late.push({ envelope, at: cluster.now + this.#random.below(400) })
      return false
    })
  }
}

for (const count of [3, 5]) {
  t.test(`${count} members: no entry is committed that a leader with a lease lacks`, async t => {
    const seen = { leases: 0, leaders: 0, commits: 0 }
    for (let seed = 1; seed <= runs; seed++) {
      const stage = new Stage(count, seed, [0.9, 1, 1.1])
      const { checker } = stage.cluster
      const violation = stage.run()
      if (violation !== null) return t.fail(`seed ${seed}: ${violation.message}`)
      seen.leases += checker.leases
      seen.leaders += checker.leaders.size
      seen.commits += checker.commit
    }
    t.comment(JSON.stringify(seen))
    t.ok(seen.leases > 100 * runs && seen.leaders > 3 * runs, JSON.stringify(seen))
  })
}

t.test('clocks beyond the stated bound break leases', async t => {
  let violation: Error | null = null
  for (let seed = 1; seed <= 300 && violation === null; seed++) violation = new Stage(5, seed, [0.5, 1.5]).run()
  t.match(violation?.message, /by its lease it serves reads at \d+, and \d+ is committed/)
})
