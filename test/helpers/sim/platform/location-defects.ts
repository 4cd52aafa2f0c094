// Deploys whose instances reach the bucket, and still cannot keep the backup of their cluster there.
import { preparedName } from '../../../../lib/backup/objects/object-names.ts'
import { Random } from '../../../../lib/base/random.ts'
import { check } from '../../../../lib/sim/oracle/violation.ts'
import { mistypedPrefix, type SimBucket } from '../object-store.ts'
import type { Defect } from './instance.ts'
import type { PlatformCase, Step } from './steps.ts'

/** `location`: the URL is mistyped. `permissions`: the credentials may create objects, but not replace them. */
export type LocationDefect = 'location' | 'permissions'

/** Gives half of the faulty deploys one of these defects. Only a prepared location protects against a mistyped URL. */
export function withLocationDefects(drawn: PlatformCase): PlatformCase {
  const random = new Random(drawn.seed, 'location')
  const isPrepared = random.chance(0.7)
  const redraw = (step: Step): Step =>
    step.kind === 'faulty-deploy' && random.chance(0.5)
      ? { ...step, defect: isPrepared && random.chance(0.6) ? 'location' : 'permissions' }
      : step
  return { ...drawn, isPrepared, steps: drawn.steps.map(redraw) }
}

export function markPrepared(bucket: SimBucket): void {
  bucket.objects.set(preparedName, new Uint8Array())
}

/** Call it before each start of a process on this host. */
export function setLocationDefect(bucket: SimBucket | null, host: string, defect: Defect | undefined): void {
  if (bucket === null) return
  if (defect === 'location') bucket.mistypedHosts.add(host)
  else bucket.mistypedHosts.delete(host)
  if (defect === 'permissions') bucket.refusedParts.set(host, 'replacements')
  else if (bucket.refusedParts.get(host) === 'replacements') bucket.refusedParts.delete(host)
}

/** Whether an instance with this defect is meant to exit for this reason. */
export function isRefusedStart(defect: Defect | undefined, reason: string): boolean {
  return defect === 'location' && reason.includes('stretto snapshot prepare')
}

/** @throws Violation if an instance has written to the mistyped location */
export function checkNoStrayBackup({ objects }: SimBucket): void {
  const stray = [...objects.keys()].find(name => name.startsWith(mistypedPrefix))
  check(stray === undefined, 'IV3', () => `${stray} was written to a location that nobody has prepared`)
}
