// Formats a message of the log for a terminal. The message may quote what a user has sent, so no part of it may control
// the terminal, or begin a line that looks like another message.
import { formatText } from './pasted-value.ts'

/** Escapes all control characters, except the line break before each frame of a stack, which is indented. */
export function formatLogText(text: string): string {
  return text
    .split(/\n(?= {4}at )/)
    .map(formatText)
    .join('\n')
}
