// Keeps the data and the nodes of a defined machine apart from those of all other machines.
//
// The log of a defined machine holds changesets, which another machine would execute as commands, and the reverse. So
// whatever such a machine stores or offers to a peer has a mark.

/** A node, or something that a node has written. */
export interface MachineMark {
  /** The machine is one of `defineMachine`. Absent for all others. */
  readonly isDefinedMachine?: true | undefined
}

/** Returns only the mark, to be spread into another object. */
export function markOf({ isDefinedMachine }: MachineMark): MachineMark {
  return isDefinedMachine === true ? { isDefinedMachine } : {}
}

/** Returns why `node` must not use `subject`, which has the mark `found`; null if it may. */
export function machineMismatch(subject: string, found: MachineMark, node: string, own: MachineMark): string | null {
  if (found.isDefinedMachine === own.isDefinedMachine) return null
  return found.isDefinedMachine === true
    ? `${subject} belongs to a machine of defineMachine, but ${node} runs another kind of machine`
    : `${node} runs a machine of defineMachine, but ${subject} belongs to another kind of machine`
}
