// An embedded node reports on its start only if that takes long, as it can on a busy machine.

/** Removes those lines from the output of a program, so that a test does not depend on the speed of the machine. */
export function withoutStartProgress(output: string): string {
  return output.replaceAll(/^start(?:Store|Node): the node is (?:ready|not ready yet: .*)\n/gm, '')
}
