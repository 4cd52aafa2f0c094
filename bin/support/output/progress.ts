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
