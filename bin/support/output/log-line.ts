// Formats a JSON line of a node's log for a terminal: local time, level and message.
import { formatLogText } from '../../../lib/base/text/log-text.ts'
import { formatText, styled } from './print.ts'

const colourOfLevel: Readonly<Record<string, 'red' | 'yellow' | 'gray'>> = {
  fatal: 'red',
  error: 'red',
  warn: 'yellow',
  debug: 'gray'
}

const routineEvents: readonly unknown[] = ['start', 'open', 'role']

/** Returns lines that are not JSON log lines unchanged, with control characters escaped. */
export function readableLine(line: string): string {
  const value = parseLine(line)
  if (value === null) return formatText(line)
  const time = 'time' in value && typeof value.time === 'string' ? `${localTime(value.time)} ` : ''
  const text = 'msg' in value ? value.msg : 'event' in value ? value.event : ''
  const level = Object.hasOwn(colourOfLevel, value.level) ? colourOfLevel[value.level] : undefined
  const mark = value.level === 'info' ? '' : `${level === undefined ? value.level : styled(level, value.level)}: `
  return `${time}${mark}${formatLogText(String(text))}`
}

/** Whether the line only reports a step that every start of a node takes. */
export function isRoutineAtStart(line: string): boolean {
  const value = parseLine(line)
  return value?.level === 'info' && 'event' in value && routineEvents.includes(value.event)
}

function parseLine(line: string): { readonly level: string } | null {
  try {
    const value = JSON.parse(line) as { readonly level?: unknown } | null
    return typeof value?.level === 'string' ? { ...value, level: value.level } : null
  } catch {
    return null
  }
}

/** `HH:MM:SS`, as `stretto start` prints it on a terminal. */
function localTime(time: string): string {
  const date = new Date(time)
  return [date.getHours(), date.getMinutes(), date.getSeconds()].map(part => String(part).padStart(2, '0')).join(':')
}
