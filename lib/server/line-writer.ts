// Writes lines, such as those of a log, without ever blocking, even on an unread pipe or a terminal paused by Ctrl-S.
import { closeSync, constants, openSync, write, writeSync } from 'node:fs'
import { isatty } from 'node:tty'
import { systemErrorCode } from '../base/errors/usage-error.ts'

/** Text that waits for a slow reader; further lines are lost. */
const waitingCharactersMax = 1_048_576
/** How often a full pipe is tried again. */
const retryMs = 50
/** Time for the last lines when the process ends. */
const closeMs = 500

/** A non-blocking writer of lines. */
export class LineWriter {
  #fd: number
  /** The file that the next line goes to, in place of `#fd`; null for none. */
  #nextFd: number | null = null
  #waiting = ''
  /** What is being written, or waits for the reader. */
  #current = Buffer.alloc(0)
  #state: 'idle' | 'writing' | 'blocked' = 'idle'
  #closed: (() => void) | null = null

  /**
   * @param fd - A file, a terminal, or a pipe to which writes do not block, as `process.stdout` and
   *   `process.stderr` ensure.
   */
  constructor(fd: number) {
    this.#fd = isatty(fd) ? openTerminal(fd) : fd
    process.once('exit', () => this.#writeLast())
  }

  write(line: string): void {
    if (this.#waiting.length + line.length > waitingCharactersMax) return
    this.#waiting += line
    if (this.#state === 'idle') this.#next()
  }

  /** Writes to another file from the next line on, and closes the current one. */
  replaceFile(fd: number): void {
    if (this.#nextFd !== null) closeSync(this.#nextFd)
    this.#nextFd = fd
    if (this.#state === 'idle') this.#next()
  }

  /** Resolves when every line has been written, or the reader has not taken them in time. */
  close(): Promise<void> {
    return new Promise(resolve => {
      this.#closed = resolve
      if (this.#state === 'idle') resolve()
      else setTimeout(resolve, closeMs)
    })
  }

  #next(): void {
    if (this.#current.length === 0) {
      if (this.#nextFd !== null) {
        closeSync(this.#fd)
        this.#fd = this.#nextFd
        this.#nextFd = null
      }
      this.#current = Buffer.from(this.#waiting)
      this.#waiting = ''
    }
    if (this.#current.length === 0) {
      this.#state = 'idle'
      return this.#closed?.()
    }
    this.#state = 'writing'
    write(this.#fd, this.#current, (error, written) => {
      if (error?.code === 'EAGAIN') {
        this.#state = 'blocked'
        setTimeout(() => this.#next(), retryMs).unref()
        return
      }
      // After any other error, such as a full disk, these lines are lost.
      this.#current = this.#current.subarray(error === null ? written : this.#current.length)
      this.#next()
    })
  }

  /** At the exit of the process no callback is called any more. */
  #writeLast(): void {
    let rest = Buffer.from(this.#waiting)
    if (this.#state === 'blocked') rest = Buffer.concat([this.#current, rest])
    const deadline = performance.now() + (this.#closed === null ? closeMs : 0)
    while (rest.length > 0) {
      try {
        rest = rest.subarray(writeSync(this.#fd, rest))
      } catch (error) {
        if (systemErrorCode(error) !== 'EAGAIN' || performance.now() >= deadline) return
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, retryMs)
      }
    }
  }
}

/**
 * Opens the terminal a second time, so that writes to a held one fail instead of waiting. Other programs share `fd`.
 */
function openTerminal(fd: number): number {
  for (const path of [`/proc/self/fd/${fd}`, '/dev/tty']) {
    try {
      return openSync(path, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY)
    } catch {
      // Not on this system, or not the controlling terminal.
    }
  }
  return fd
}
