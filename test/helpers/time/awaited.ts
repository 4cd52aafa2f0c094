// Waits for events. One that does not come fails its test with the name of the event, before the
// limit of the test file.
import { setTimeout as sleep } from 'node:timers/promises'

/** Milliseconds; long, because a busy machine is slow but not wrong. */
export const lateMs = 240_000
const lookAgainMs = 20

/** Settles as `promise` does, or rejects late. `event` completes 'waited in vain for ...'. */
export async function awaited<T>(event: string, promise: Promise<T>, limitMs = lateMs): Promise<T> {
  let timer: NodeJS.Timeout | undefined
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error(textOf(event, limitMs))), limitMs)
  })
  try {
    return await Promise.race([promise, late])
  } finally {
    clearTimeout(timer)
  }
}

/** Looks again and again, and resolves with the first result that is neither false nor null. */
export async function until<T>(
  event: string,
  look: () => T | Promise<T>,
  limitMs = lateMs
): Promise<Exclude<T, false | null>> {
  const end = performance.now() + limitMs
  for (;;) {
    const found = await look()
    if (found !== false && found !== null) return found as Exclude<T, false | null>
    if (performance.now() > end) throw new Error(textOf(event, limitMs))
    await sleep(lookAgainMs)
  }
}

function textOf(event: string, limitMs: number): string {
  return `waited in vain for ${event}, ${limitMs / 1_000} s long`
}
