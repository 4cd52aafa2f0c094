// The leases in the order of their deadlines. A renewed or removed lease leaves a stale entry in the heap, which is
// skipped later. That is cheap, because most leases belong to keys that are rewritten, and never reach the top.
import { Heap } from '../../../base/structures/heap.ts'
import { compareLeaseIds } from '../../../protocol/kv/fields.ts'
import type { GrantedLease } from './lease.ts'

interface Position {
  readonly deadline: number
  readonly lease: GrantedLease
}

/** With fewer positions than this, former ones are not worth a search. */
const positionsMin = 64

/** A priority queue of leases by deadline, with lazy deletion. */
export class LeaseOrder {
  readonly #positions = new Heap(isBefore)
  #count = 0

  /** The lease with the earliest deadline. */
  get first(): GrantedLease | undefined {
    return this.#firstPosition()?.lease
  }

  /** Adds a lease, or moves it to its present deadline. */
  add(lease: GrantedLease): void {
    if (lease.position === null) this.#count++
    const position = { deadline: lease.deadline, lease }
    lease.position = position
    this.#positions.push(position)
    if (this.#positions.size > positionsMin + 2 * this.#count) this.#positions.keep(isValid)
  }

  remove(lease: GrantedLease): void {
    lease.position = null
    this.#count--
  }

  /** The leases with a deadline before `time`, earliest first. None may change meanwhile. */
  *before(time: number): Generator<GrantedLease, undefined> {
    const taken: Position[] = []
    try {
      for (;;) {
        const first = this.#firstPosition()
        if (first === undefined || first.deadline >= time) return
        taken.push(first)
        this.#positions.pop()
        yield first.lease
      }
    } finally {
      for (const position of taken) this.#positions.push(position)
    }
  }

  #firstPosition(): Position | undefined {
    for (;;) {
      const { first } = this.#positions
      if (first === undefined || isValid(first)) return first
      this.#positions.pop()
    }
  }
}

function isValid(position: Position): boolean {
  return position.lease.position === position
}

function isBefore(a: Position, b: Position): boolean {
  return a.deadline < b.deadline || (a.deadline === b.deadline && compareLeaseIds(a.lease.id, b.lease.id) < 0)
}
