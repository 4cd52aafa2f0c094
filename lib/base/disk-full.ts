// Detects errors that mean a full disk or an exhausted disk quota, also among the causes of an error.
import { isError } from './errors.ts'

const codes: readonly unknown[] = ['NO_SPACE', 'ENOSPC', 'EDQUOT']
/** LevelDB reports the text of the system error without its code. */
const texts = /no space left|quota exceeded/i
/** An error of an application may be its own cause. */
const causesMax = 16

export function isDiskFull(error: unknown): boolean {
  for (let at = error, depth = 0; isError(at) && depth < causesMax; at = at.cause, depth++) {
    const code: unknown = 'code' in at ? at.code : null
    if (codes.includes(code) || texts.test(at.message)) return true
  }
  return false
}
