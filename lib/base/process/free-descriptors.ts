// Lets work wait for file descriptors, which the application in the same process can use up at any time.
import { closeSync, openSync } from 'node:fs'
import { devNull } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDescriptorShortage } from '../errors/error-causes.ts'

/** Enough to open a data directory and start the thread of its state. */
const neededDescriptors = 16
const retryMs = 250

/**
 * Call it before work that is costly or impossible to repeat. It reserves nothing, so that work can still fail.
 * @throws Error EMFILE or ENFILE if only a few descriptors are free
 */
export function requireFreeDescriptors(): void {
  const opened: number[] = []
  try {
    while (opened.length < neededDescriptors) opened.push(openSync(devNull, 'r'))
  } catch (error) {
    // A runtime with permissions may refuse the device itself.
    if (isDescriptorShortage(error)) throw error
  } finally {
    for (const descriptor of opened) closeSync(descriptor)
  }
}

export function hasFreeDescriptors(): boolean {
  try {
    requireFreeDescriptors()
    return true
  } catch {
    return false
  }
}

/** Repeats `attempt` for as long as it fails for lack of descriptors. */
export async function outlastShortage<T>(attempt: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await attempt()
    } catch (error) {
      if (!isDescriptorShortage(error)) throw error
    }
    await sleep(retryMs)
  }
}
