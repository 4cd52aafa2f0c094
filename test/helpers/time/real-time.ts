// An Env with the real clock, and waiting for a condition.
import { performance } from 'node:perf_hooks'
import type { Env } from '../../../lib/base/env.ts'
import { realEnv as makeEnv } from '../../../lib/base/process/real-env.ts'
import { lateMs } from './awaited.ts'

export const realEnv: Env = makeEnv()

/** Resolves to true once the condition holds, to false when it did not within `lateMs`. */
export async function eventually(condition: () => boolean): Promise<boolean> {
  const end = performance.now() + lateMs
  while (!condition()) {
    if (performance.now() > end) return false
    await new Promise(resolve => setTimeout(resolve, 1))
  }
  return true
}
