// The error of every failed check. Its code names the invariant (docs/internals/invariants.md).

/** An invariant does not hold in a simulated run. */
export class Violation extends Error {
  override readonly name = 'Violation'
  readonly invariant: string
  /** The message without the invariant. */
  readonly finding: string

  constructor(invariant: string, message: string) {
    super(`${invariant}: ${message}`)
    this.invariant = invariant
    this.finding = message
  }
}

/** @throws Violation unless `condition` holds; only then is `text` called */
export function check(condition: boolean, invariant: string, text: () => string): void {
  if (!condition) throw new Violation(invariant, text())
}

/** An oracle fails on what it does not model, because it would otherwise accept any result. @throws Violation */
export function notModelled(what: string): never {
  throw new Violation('IX1', `the oracle does not model ${what}`)
}
