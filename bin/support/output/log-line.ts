// Formats a JSON line of a node's log for a terminal: local time, level and message.
import { formatLogText } from '../../../lib/base/text/log-text.ts'
import { formatText, styled } from './print.ts'

const colourOfLevel: Readonly<Record<string, 'red' | 'yellow' | 'gray'>> = {
  fatal: 'red',
  error: 'red',
  warn: 'yellow',
  debug: 'gray'
}

/** Returns lines that are not JSON log lines unchanged, with control characters escaped. */
export function readableLine(line: string): string {
  let value: unknown
  try {
    value = JSON.parse(line)
  } catch {
    return formatText(line)
  }
  if (typeof value !== 'object' || value === null || !('level' in value) || typeof value.level !== 'string')
    return formatText(line)
  const time = 'time' in value && typeof value.time === 'string' ? `${localTime(value.time)} ` : ''
  const text = 'msg' in value ? value.msg : 'event' in value ? value.event : ''
  const level = Object.hasOwn(colourOfLevel, value.level) ? colourOfLevel[value.level] : undefined
  const mark = value.level === 'info' ? '' : `${level === undefined ? value.level : styled(level, value.level)}: `
  return `${time}${mark}${formatLogText(String(text))}`
}

/** `HH:MM:SS`, as `stretto start` prints it on a terminal. */
function localTime(time: string): string {
  const date = new Date(time)
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(part => String(part).padStart(2, '0')).join(':')
}
