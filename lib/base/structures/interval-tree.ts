// Finds the watches whose key range contains a key: an interval tree, balanced as a treap.
import { Random } from '../random.ts'

/** Keys as latin1 text, which sorts in the same order as the bytes. */
export interface KeyInterval {
  readonly from: string
  /** Exclusive; null for no end. */
  readonly to: string | null
}

/** A node: all watches of one range, with its subtrees. */
interface Branch<W> extends KeyInterval {
  readonly watches: Set<W>
  /** Random heap priority, at least that of all nodes below: it keeps the tree balanced. */
  readonly priority: number
  left: Branch<W> | null
  right: Branch<W> | null
  /** The greatest end of a range in this subtree; null for no end. */
  end: string | null
}

/** A lookup costs O(matches + log ranges): it skips subtrees that end before the key or begin after it. */
export class IntervalTree<W> {
  readonly #random = new Random(0, 'spans')
  #root: Branch<W> | null = null

  add(range: KeyInterval, watch: W): void {
    this.#root = this.#insert(this.#root, range, watch)
  }

  delete(range: KeyInterval, watch: W): void {
    this.#root = this.#remove(this.#root, range, watch)
  }

  /** Calls `each` once for each watch of the key. */
  find(key: string, each: (watch: W) => void): void {
    findIn(this.#root, key, each)
  }

  #insert(branch: Branch<W> | null, range: KeyInterval, watch: W): Branch<W> {
    if (branch === null) return this.#leaf(range, watch)
    const order = compare(range, branch)
    if (order === 0) {
      branch.watches.add(watch)
      return branch
    }
    if (order < 0) {
      branch.left = this.#insert(branch.left, range, watch)
      if (branch.left.priority > branch.priority) return rotateRight(branch, branch.left)
    } else {
      branch.right = this.#insert(branch.right, range, watch)
      if (branch.right.priority > branch.priority) return rotateLeft(branch, branch.right)
    }
    return measured(branch)
  }

  #leaf({ from, to }: KeyInterval, watch: W): Branch<W> {
    return { from, to, watches: new Set([watch]), priority: this.#random.next(), left: null, right: null, end: to }
  }

  #remove(branch: Branch<W> | null, range: KeyInterval, watch: W): Branch<W> | null {
    if (branch === null) return null
    const order = compare(range, branch)
    if (order < 0) branch.left = this.#remove(branch.left, range, watch)
    else if (order > 0) branch.right = this.#remove(branch.right, range, watch)
    else {
      branch.watches.delete(watch)
      if (branch.watches.size === 0) return joined(branch.left, branch.right)
    }
    return measured(branch)
  }
}

function findIn<W>(branch: Branch<W> | null, key: string, each: (watch: W) => void): void {
  if (branch === null || (branch.end !== null && branch.end <= key)) return
  findIn(branch.left, key, each)
  if (branch.from > key) return
  if (holds(branch, key)) for (const watch of branch.watches) each(watch)
  findIn(branch.right, key, each)
}

function holds({ from, to }: KeyInterval, key: string): boolean {
  return key >= from && (to === null || key < to)
}

/** Joins two subtrees; all ranges of `left` sort before those of `right`. */
function joined<W>(left: Branch<W> | null, right: Branch<W> | null): Branch<W> | null {
  if (left === null) return right
  if (right === null) return left
  if (left.priority > right.priority) {
    left.right = joined(left.right, right)
    return measured(left)
  }
  right.left = joined(left, right.left)
  return measured(right)
}

function rotateRight<W>(branch: Branch<W>, left: Branch<W>): Branch<W> {
  branch.left = left.right
  left.right = measured(branch)
  return measured(left)
}

function rotateLeft<W>(branch: Branch<W>, right: Branch<W>): Branch<W> {
  branch.right = right.left
  right.left = measured(branch)
  return measured(right)
}

function measured<W>(branch: Branch<W>): Branch<W> {
  const { left, right } = branch
  let end = branch.to
  if (left !== null) end = later(end, left.end)
  if (right !== null) end = later(end, right.end)
  branch.end = end
  return branch
}

function later(one: string | null, other: string | null): string | null {
  if (one === null || other === null) return null
  return one < other ? other : one
}

/** Orders by start, then by end; no end sorts last. */
function compare(one: KeyInterval, other: KeyInterval): number {
  if (one.from !== other.from) return one.from < other.from ? -1 : 1
  if (one.to === other.to) return 0
  if (one.to === null || other.to === null) return one.to === null ? 1 : -1
  return one.to < other.to ? -1 : 1
}
