// Formats a trace as text, one line for each event. The same run always gives the same text.
import type { Recording } from '../../../lib/sim/trace/events.ts'
import { leftOutLines } from '../../../lib/sim/trace/page.ts'
import { momentsOf, timeText } from '../../../lib/sim/trace/view/event-list.ts'

/** The lines, after a note about omitted events. Control characters are escaped. */
export function traceLines(recording: Recording): string[] {
  const notices = leftOutLines(recording).map(line => `# ${line}`)
  const moments = momentsOf(recording)
  const timeWidth = timeText(recording.until).length
  const laneWidth = moments.reduce((width, { swimlane }) => Math.max(width, swimlane.length), 0)
  const lines = moments.map(({ at, swimlane, verb, text }) => {
    const columns = [timeText(at).padStart(timeWidth), swimlane.padEnd(laneWidth), verb.padEnd(verbWidth), text]
    return plain(columns.join('  ').trimEnd())
  })
  return [...notices, ...lines]
}

/** As wide as the longest verb, `violation`. */
const verbWidth = 9

function plain(text: string): string {
  // oxlint-disable-next-line no-control-regex -- escapes control characters
  return text.replaceAll(/[\u0000-\u001f\u007f-\u009f\u2028\u2029\u202a-\u202e\u2066-\u2069]/g, character => {
    return `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`
  })
}
