// Decides how long a connection of a browser may be silent.
//
// A browser shows nothing of a message before all of it has arrived, so a large answer on a slow link looks like a dead
// node. With a fixed limit, the client would close the connection and ask for that answer again, without end.

/** The usual limit, as a count of checks without data. Connections make two checks a second. */
export const checksBeforeClose = 6
const growth = 4
const checksMax = checksBeforeClose * growth ** 3
/** The usual limit returns after this time without a long silence. */
const raisedMs = 60_000
/** If a large answer has caused a close, its retry causes the next silence within this time. */
const retryMs = 10_000

/** The limit that the connections of one client share. Each close for silence raises it for a while. */
export class SilenceLimit {
  #checks = checksBeforeClose
  #raisedUntil = 0

  checksAt(now: number): number {
    return now < this.#raisedUntil ? this.#checks : checksBeforeClose
  }

  /**
   * Whether a connection must close after `silentChecks`.
   * @param limit - The limit when its silence began, so that connections which die together also close together.
   */
  closes(silentChecks: number, limit: number, now: number): boolean {
    if (silentChecks < checksBeforeClose) return false
    this.#raisedUntil = now + raisedMs
    if (silentChecks < limit) return false
    this.#raisedUntil = now + retryMs
    this.#checks = Math.min(checksMax, growth * limit)
    return true
  }
}
