// Finds leaks in the memory for large requests. They would otherwise only delay requests, which no test notices.
import type { RequestMemory } from '../../../lib/base/request-memory.ts'

/** Whether no request holds any of the memory. Only then is a request above the limit read without waiting. */
export function isAllFree(memory: RequestMemory): boolean {
  let hasBegun = false
  const end = memory.reserve(2 ** 32, () => (hasBegun = true))
  end()
  return hasBegun
}
