// Parses durations that are written as numbers with units: `150ms`, `5s`, `2 m`, `1.5h`, `7d`, `1h 30m`.

/** The longest delay that a Node timer supports: 2^31 - 1 ms, a little under 25 days. */
export const durationMsMax = 2_147_483_647

const number = String.raw`(\d{1,15}(?:\.\d{1,9})?)\s?`
/** Each unit at most once, the largest first. */
const pattern = new RegExp(
  String.raw`^(?=\d)${['d', 'h', 'm', 's', 'ms'].map(unit => `(?:${number}${unit})?`).join(String.raw`\s?`)}$`
)
const unitsMs = [86_400_000, 3_600_000, 60_000, 1_000, 1]
/** Each message about a wrong duration has this remark. */
export const durationUnitsText = '(the units are ms, s, m, h and d)'

/** Milliseconds of a duration; NaN for any other text. */
export function millisecondsOf(text: string): number {
  const counts = pattern.exec(text)?.slice(1)
  if (counts === undefined) return Number.NaN
  return counts.reduce((sum, count, at) => sum + Number(count ?? 0) * unitsMs[at]!, 0)
}
