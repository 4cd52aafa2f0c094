// Random schedules for cores that are far apart, so that read rounds overlap and campaigns cross each other.
import { Random } from '../../../lib/base/random.ts'
import { leaseMsDefault } from '../../../lib/raft/config.ts'
import { check } from '../../../lib/sim/oracle/violation.ts'
import { ReadModel } from '../../tools/model/reads.ts'
import { DelayedCluster } from './delayed-cluster.ts'
import { type Member, membershipOf } from './raft-cluster.ts'

const events = 400

/**
 * Members read while messages are lost and overtake each other, the voters change, and leaders are cut off. The seed
 * decides the size of the cluster, its distance, whether it has leases, and who follows the rules of release 0.9.0.
 */
export class DistantSchedule {
  readonly #cluster: DelayedCluster
  readonly #random: Random
  readonly #numbers: readonly number[]
  /** The tickets of the reads that each member has begun since its last start. */
  readonly #tickets = new Map<Member, number[]>()
  #cutOff: Member | null = null

  constructor(seed: number) {
    const random = new Random(seed, 'distance')
    const numbers = Array.from({ length: 3 + random.below(4) }, (_, at) => at + 1)
    const options = {
      count: numbers.length,
      seed,
      rates: numbers.map(() => 0.9 + 0.1 * random.below(3)),
      limited: numbers.filter(() => random.chance(0.25)),
      config: { leaseMs: random.chance(0.5) ? leaseMsDefault : 0 }
    }
    const oneWayMs = 5 + random.below(120)
    this.#random = random
    this.#numbers = numbers
    this.#cluster = new DelayedCluster(options, { writeMs: random.below(100), oneWayMs })
    this.#cluster.delayOf = ({ from, to }) => {
      const isLost = from === this.#cutOff?.key || to === this.#cutOff?.key || random.chance(0.05)
      return isLost ? Number.POSITIVE_INFINITY : oneWayMs + random.below(random.chance(0.1) ? 400 : 20)
    }
  }

  /** Throws the first violation. Returns what the model has checked. */
  run(): ReadModel['checked'] {
    const model = new ReadModel(this.#cluster)
    this.#cluster.run(1_700)
    for (let event = 0; event < events; event++) {
      this.#act()
      this.#cluster.pass(this.#random.below(20))
    }
    this.#heal()
    return model.checked
  }

  #act(): void {
    const cluster = this.#cluster
    const any = cluster.member(1 + this.#random.below(this.#numbers.length))
    const member = this.#random.chance(0.5) ? any : (cluster.leader ?? any)
    const kind = this.#random.below(400)
    if (kind < 340) this.#tickets.set(member, [...(this.#tickets.get(member) ?? []), cluster.read(member)])
    else if (kind < 375) cluster.put(member)
    else if (kind < 385) this.#changeVoters(member)
    else if (kind < 388) cluster.step(member, { kind: 'stalled', ms: this.#random.below(2_000) })
    else if (kind < 390) cluster.step(member, { kind: 'slept' })
    else if (kind < 391) cluster.step(member, { kind: 'transfer', to: null })
    else if (kind < 392) this.#restart(member)
    else if (kind < 395) this.#loseContact(member)
    else this.#cutOff = null
  }

  #changeVoters(member: Member): void {
    const voters = this.#numbers.filter(() => this.#random.chance(0.7))
    const learners = this.#numbers.filter(number => !voters.includes(number))
    this.#cluster.change(member, membershipOf(voters, null, learners))
  }

  #restart(member: Member): void {
    this.#tickets.delete(member)
    this.#cluster.restart(member)
  }

  #loseContact(member: Member): void {
    this.#cutOff = member
    this.#cluster.closeLinks(member)
  }

  /** Ends all faults. Then each read must be answered, even if its leader was deposed. */
  #heal(): void {
    this.#cluster.delayOf = () => 1
    const isAnswered = (): boolean =>
      [...this.#tickets].every(([{ reads }, tickets]) => {
        const answered = new Set(reads.map(({ ticket }) => ticket))
        return tickets.every(ticket => answered.has(ticket))
      })
    for (let ms = 0; ms < 20_000 && !isAnswered(); ms += 200) this.#cluster.pass(200)
    check(isAnswered(), 'IL5', () => 'a read is not answered after the faults have ended')
  }
}
