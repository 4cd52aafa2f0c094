// The processor time of a process and of those that it started.
import { readFileSync } from 'node:fs'

/** Seconds of this process and the ended ones that it started, which only Linux tells. */
export function processorSeconds(): number {
  if (process.platform !== 'linux') return process.cpuUsage().user / 1e6
  const fields = readFileSync('/proc/self/stat', 'latin1')
    .replace(/^.*\) /, '')
    .split(' ')
  return fields.slice(11, 15).reduce((sum, ticks) => sum + Number(ticks) / 100, 0)
}
