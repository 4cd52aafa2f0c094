// Progress of a long command on stderr: a bar on a terminal, lines otherwise.

export interface Progress {
  readonly show: (done: number, total: number, what: string) => void
  readonly stop: () => void
}

/** `linesMax` limits the number of lines when stderr is not a terminal. */
export async function createProgress(linesMax = Number.POSITIVE_INFINITY): Promise<Progress> {
  return process.stderr.isTTY ? createBar() : createLines(linesMax)
}

function createLines(linesMax: number): Progress {
  let printed = -1
  const show = (done: number, total: number, what: string): void => {
    const share = Math.floor((done * Math.min(linesMax, total)) / total)
    if (share === printed && done < total) return
    printed = share
    process.stderr.write(`${done}/${total} ${what}\n`)
  }
  return { show, stop: () => {} }
}

async function createBar(): Promise<Progress> {
  const { SingleBar, Presets } = (await import('cli-progress')).default
  const bar = new SingleBar(
    { format: '{bar} {value}/{total} {what}', stream: process.stderr, hideCursor: true },
    Presets.shades_classic
  )
  let started = false
  return {
    show: (done, total, what) => {
      if (started) bar.update(done, { what })
      else bar.start(total, done, { what })
      started = true
    },
    stop: () => {
      if (started) bar.stop()
      started = false
    }
  }
}

/** The progress of a command that knows its remaining time, and prints results meanwhile. */
export interface TimeBar {
  readonly show: (doneShare: number, leftMs: number, what: string) => void
  /** Removes the bar until the next call of `show`. */
  readonly clear: () => void
}

/** Without a terminal, a line is printed at most this often. */
const timeLineMs = 15_000

export async function createTimeBar(): Promise<TimeBar> {
  const leftText = (ms: number): string =>
    ms < 100_000 ? `${Math.ceil(ms / 1_000)} s` : `${Math.round(ms / 60_000)} min`
  if (!process.stderr.isTTY) {
    let printedAt = Number.NEGATIVE_INFINITY
    const show = (doneShare: number, leftMs: number): void => {
      if (performance.now() - printedAt < timeLineMs) return
      printedAt = performance.now()
      process.stderr.write(`[${Math.round(100 * doneShare)} % done, about ${leftText(leftMs)} left]\n`)
    }
    return { show, clear: () => {} }
  }
  const { SingleBar, Presets } = (await import('cli-progress')).default
  const format = '{bar} about {left} left: {what}'
  const bar = new SingleBar(
    { format, barsize: 20, stream: process.stderr, clearOnComplete: true, linewrap: true },
    Presets.shades_classic
  )
  return {
    show(doneShare, leftMs, what) {
      const payload = { left: leftText(leftMs), what: what.slice(0, 55) }
      if (bar.isActive) bar.update(doneShare, payload)
      else bar.start(1, doneShare, payload)
    },
    clear: () => bar.stop()
  }
}
