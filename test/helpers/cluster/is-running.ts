// Whether a process runs. One that has ended but is not reaped yet does not.
import { spawnSync } from 'node:child_process'

export function isRunning(pid: number): boolean {
  return /[^\sZ]/.test(spawnSync('ps', ['-o', 'state=', '-p', String(pid)], { encoding: 'utf8' }).stdout)
}
