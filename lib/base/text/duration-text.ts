// Parses and formats durations: `150ms`, `5s`, `2m`, `1.5h`.
import { UsageError } from '../errors/usage-error.ts'
import { durationMsMax, durationUnitsText, millisecondsOf } from './duration.ts'

/**
 * Milliseconds of a duration, rounded to a whole number; undefined for an option that is not given. The unit is
 * required. `longestMs`: by default what a timer supports.
 * @throws UsageError
 */
export function parseDuration(text: string, longestMs?: number): number
export function parseDuration(text: string | undefined, longestMs?: number): number | undefined
export function parseDuration(text: string | undefined, longestMs = durationMsMax): number | undefined {
  if (text === undefined) return undefined
  const exact = millisecondsOf(text.trim())
  // 0 can have a meaning of its own, which a short duration does not have.
  const ms = exact > 0 ? Math.max(1, Math.round(exact)) : exact
  if (Number.isNaN(ms))
    throw new UsageError(
      `'${text}' is not a duration: write a number and a unit, such as 150ms, 5s or 2m ${durationUnitsText}`
    )
  if (ms > longestMs) {
    throw new UsageError(`'${text}' is too long: the longest duration is ${Math.floor(longestMs / 86_400_000)} days`)
  }
  return ms
}

/** Formats a duration with the largest fitting unit: `0.42ms`, `250ms`, `1.5s`, `3m 20s`. */
export function formatDuration(ms: number): string {
  if (ms < 10) return `${Number(ms.toFixed(2))}ms`
  if (ms < 1_000) return `${Math.round(ms)}ms`
  if (ms < 60_000) return `${Number((ms / 1_000).toFixed(1))}s`
  const seconds = Math.floor(ms / 1_000)
  if (seconds < 3_600) return `${Math.floor(seconds / 60)}m ${seconds % 60}s`
  const hours = Math.floor(seconds / 3_600)
  if (hours < 24) return `${hours}h ${Math.floor((seconds % 3_600) / 60)}m`
  return `${Math.floor(hours / 24)}d ${hours % 24}h`
}
