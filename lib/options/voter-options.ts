// Reads the options by which a leader chooses the voters: `--priority` and `--zone`.
import { usageError } from '../base/usage-error.ts'
import { defaultPriority } from '../node/health/leadership-transfer.ts'
import { priorityMax, zonePattern } from '../protocol/peer.ts'

export function readPriority(text: string | undefined): number {
  if (text === undefined) return defaultPriority
  const priority = /^\d{1,4}$/.test(text) ? Number(text) : Number.NaN
  if (priority <= priorityMax) return priority
  throw usageError`invalid --priority '${text}': use a whole number from 0 to ${priorityMax}`
}

/** A platform that does not know the zone passes an empty one. */
export function readZone(text = ''): string | null {
  if (text === '' || zonePattern.test(text)) return text || null
  const shown = JSON.stringify(text.slice(0, 70))
  throw usageError`invalid --zone ${shown}: use 1 to 63 letters, digits and . _ : / -, such as eu-west-1a`
}
