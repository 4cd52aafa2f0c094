// Requests that need a machine version which a new cluster has not activated yet.
import { sleep } from '../../base/process/sleep.ts'
import { EtcdError } from '../errors.ts'
import type { NodeView } from '../node-view.ts'

/** The version that brought the forms of commands for this API. */
const versionNeeded = 3
/** A new cluster has the newest version within its first moments. */
const waitMsMax = 2_000
const pauseMs = 20

class MachineTooOld extends EtcdError {
  constructor() {
    super('unavailable', `this request needs machine version ${versionNeeded}: upgrade all nodes of the cluster`)
  }
}

export function hasNewForms({ status }: NodeView): boolean {
  return status().machineVersion >= versionNeeded
}

/** Call it before anything is sent. @throws EtcdError */
export function requireNewForms(node: NodeView): void {
  if (!hasNewForms(node)) throw new MachineTooOld()
}

/** Repeats a call that `requireNewForms` has refused, until the version has had time to rise. */
export async function awaitNewForms<T>({ env }: NodeView, call: () => Promise<T>): Promise<T> {
  const end = env.now() + waitMsMax
  for (;;) {
    try {
      return await call()
    } catch (error) {
      if (!(error instanceof MachineTooOld) || env.now() >= end) throw error
      await sleep(env, pauseMs)
    }
  }
}
