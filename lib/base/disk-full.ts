// Detects errors that mean a full disk or an exhausted disk quota, also among the causes of an error.
import { causesOf } from './error-causes.ts'

const codes: readonly unknown[] = ['NO_SPACE', 'ENOSPC', 'EDQUOT']
/** LevelDB reports the text of the system error without its code. */
const texts = /no space left|quota exceeded/i

export function isDiskFull(error: unknown): boolean {
  return causesOf(error).some(({ code, message }) => codes.includes(code) || texts.test(message))
}
