// The lease changes of one command, staged with its changes of keys and committed together with them.

import type { PutCommand } from '../../../protocol/kv/commands.ts'
import { foldLeaseId, type LeaseId } from '../../../protocol/kv/fields.ts'
import { commandCountMax } from '../../../protocol/record.ts'
import { mixHash } from '../../state-hash.ts'
import type { CommandBatch } from '../../state-machine.ts'
import type { GrantedLease } from './lease.ts'
import type { EndingLease, LeaseTable } from './lease-table.ts'

/** The id of a lease granted by command `number` of the record at `index`, unless a client has chosen the same. */
export function leaseIdAt(index: number, number: number): number {
  return index * commandCountMax + number
}

/** The part of `Staging` that holds changes of leases. */
export class StagedLeases {
  readonly #table: LeaseTable
  readonly #batch: CommandBatch
  readonly #number: number
  readonly #steps: (() => void)[] = []
  readonly #granted = new Set<LeaseId>()
  /** Leases granted by puts of this command, by their ttl. */
  readonly #bound = new Map<number, number>()
  /** The search for a free id continues here, or its time would grow with the square of the leases. */
  #spareNumber = 0
  #digest = 0

  constructor(table: LeaseTable, batch: CommandBatch, number: number) {
    this.#table = table
    this.#batch = batch
    this.#number = number
  }

  /** Returns the id; null if the command has granted more leases than a record has command numbers. */
  grant(ttlMs: number, bound = false): number | null {
    const id = freeLeaseId(this.#table, this.#batch, this.#number, this.#granted, this.#spareNumber)
    if (id === null) return null
    this.#spareNumber = id - leaseIdAt(this.#batch.index, 0)
    this.grantAs(id, ttlMs, bound)
    return id
  }

  /** Grants a lease with an id that no other has. */
  grantAs(id: LeaseId, ttlMs: number, bound = false): void {
    const { time } = this.#batch
    this.#granted.add(id)
    this.#steps.push(() => this.#table.grant(id, ttlMs, time, bound))
  }

  /** Returns the ttl in milliseconds, -1 if the lease does not exist. */
  renew(id: LeaseId): number {
    const lease = this.#table.find(id)
    if (lease === undefined) return -1
    const { time } = this.#batch
    this.#steps.push(() => this.#table.renew(lease, time))
    return lease.ttlMs
  }

  /** True if the lease exists, even if it has ended and still has keys. */
  has(id: LeaseId): boolean {
    return this.#table.has(id)
  }

  find(id: LeaseId): GrantedLease | undefined {
    return this.#table.find(id)
  }

  /** The expired leases, as many as one record may end. */
  due(): EndingLease[] {
    return this.#table.due(this.#batch.time)
  }

  end(lease: GrantedLease): void {
    this.#digest = mixHash(this.#digest, foldLeaseId(lease.id))
    this.#steps.push(() => this.#table.end(lease))
  }

  /**
   * The lease for the key of a put, 0 for none; null if it names a lease that does not exist. Puts of one transaction
   * with the same ttl share a lease, which clients avoid (`separate-ttls.ts`).
   */
  leaseForPut({ leaseId = 0, ttlMs = 0 }: PutCommand): LeaseId | null {
    if (leaseId !== 0) return this.#table.find(leaseId) === undefined ? null : leaseId
    if (ttlMs === 0) return 0
    const known = this.#bound.get(ttlMs)
    if (known !== undefined) return known
    const id = this.grant(ttlMs, true)
    if (id !== null) this.#bound.set(ttlMs, id)
    return id
  }

  /** Applies the lease changes, before the keys change. Returns a digest of them. */
  commit(): number {
    for (const step of this.#steps) step()
    return this.#digest
  }
}

/**
 * An id for a lease that command `number` grants: that of the command or, if a lease has it, one of the numbers that no
 * command of the record has. Null if all are taken.
 */
export function freeLeaseId(
  table: LeaseTable,
  { index, count }: CommandBatch,
  number: number,
  granted: ReadonlySet<LeaseId> = none,
  spareNumber = 0
): number | null {
  const own = leaseIdAt(index, number)
  if (!granted.has(own) && !table.has(own)) return own
  for (let other = Math.max(count, spareNumber); other < commandCountMax; other++) {
    const id = leaseIdAt(index, other)
    if (!granted.has(id) && !table.has(id)) return id
  }
  return null
}

const none: ReadonlySet<LeaseId> = new Set()
