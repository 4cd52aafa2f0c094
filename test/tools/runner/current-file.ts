// The suite of the test file that runs, which the file imports as `t` from tap.
import type { Test } from 'tap'

let current: Test | undefined

export function enterFile(t: Test): void {
  current = t
}

export function currentFile(): Test {
  return current!
}
