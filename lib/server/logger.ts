// The node's log: JSON lines into a file or a pipe, readable lines on a terminal.
import { openSync } from 'node:fs'
import { type Logger, pino } from 'pino'
import { formatLogText } from '../base/text/log-text.ts'
import { formatText } from '../base/text/pasted-value.ts'
import type { LogLevel } from '../options/options.ts'
import { LineWriter } from './line-writer.ts'

/** The file descriptor of standard output. */
const standardOutput = 1

interface LoggerOptions {
  readonly level: LogLevel
  /** Readable lines with colours instead of JSON, for a terminal. */
  readonly readable: boolean
  /** Path of a file to append to, instead of the standard output. */
  readonly file?: string | null
}

export interface OpenLogger {
  readonly logger: Logger
  /**
   * Opens the file by its path again, after another program has renamed it. Returns false if the log goes to no file.
   * @throws a system error; the log then continues in the old file
   */
  reopen(): boolean
  /** Resolves when every line has been written, or cannot be written in time. Nothing may be logged afterwards. */
  close(): Promise<void>
}

/** A reader that stops reading, a held terminal and a full disk lose lines, but neither stop the process nor end it. */
export async function openLogger({ level, readable, file = null }: LoggerOptions): Promise<OpenLogger> {
  const settings = {
    level,
    base: null,
    timestamp: pino.stdTimeFunctions.isoTime,
    formatters: { level: (label: string) => ({ level: label }) }
  }
  const writer = new LineWriter(file === null ? standardOutput : openLogFile(file))
  const close = () => writer.close()
  const reopen = () => {
    if (file === null) return false
    writer.replaceFile(openLogFile(file))
    return true
  }
  // JSON escapes only some control characters. The lines keep their values.
  const write = (line: string): void => writer.write(`${formatText(line.trimEnd())}\n`)
  if (!readable) return { logger: pino(settings, { write }), close, reopen }
  const { default: pretty } = await import('pino-pretty')
  const format = pretty.prettyFactory({
    translateTime: 'SYS:HH:MM:ss',
    include: 'level,time,err',
    messageFormat: readableMessage
  })
  return { logger: pino(settings, { write: line => writer.write(format(line)) }), close, reopen }
}

function openLogFile(path: string): number {
  return openSync(path, 'a', 0o640)
}

function readableMessage(line: Readonly<Record<string, unknown>>, messageKey: string): string {
  const text = line[messageKey] ?? line['event']
  return typeof text === 'string' ? formatLogText(text) : ''
}
