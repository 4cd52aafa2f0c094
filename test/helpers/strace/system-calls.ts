// Reads the output of strace as a list of the system calls that change files or send bytes.
import { isAbsolute, join } from 'node:path'

/** The calls by their effect. Some architectures have only the forms that end in `at`. */
const callsOfKind = {
  open: ['open', 'openat'],
  write: ['write', 'writev', 'pwrite64', 'pwritev'],
  sync: ['fsync', 'fdatasync'],
  mkdir: ['mkdir', 'mkdirat'],
  rename: ['rename', 'renameat', 'renameat2'],
  link: ['link', 'linkat'],
  remove: ['unlink', 'unlinkat', 'rmdir']
}
type CallKind = keyof typeof callsOfKind
const kindOfCall = new Map(
  Object.entries(callsOfKind).flatMap(([kind, names]) => names.map(name => [name, kind as CallKind] as const))
)

/** The options with which strace prints what `readSystemCalls` reads: paths for descriptors, and all bytes. */
export const traceOptions = [
  ...'-f -qq -y -xx -s 16777216 --seccomp-bpf -e signal=none -e'.split(' '),
  `trace=${[...kindOfCall.keys()].map(name => `?${name}`).join(',')}`
]

/** A call that has succeeded, or a write during which its process was killed, and which may have succeeded. */
export interface SystemCall {
  readonly kind: CallKind
  /** The file, or `socket:[INODE]`. */
  readonly path: string
  /** The new name in a rename or link. */
  readonly target: string
  readonly descriptor: number
  /** The flags of an open. */
  readonly flags: readonly string[]
  /** What a write has written. */
  readonly bytes: Buffer
  /**
   * The numbers of the lines in which the call begins and ends. strace holds a thread until it has printed the line,
   * so a cause always has a lower number than its effect, also in another process.
   */
  readonly began: number
  readonly ended: number
}

const unfinished = ' <unfinished ...>'

/** Returns the calls in the order of their ends. */
export function readSystemCalls(trace: string): SystemCall[] {
  const calls: SystemCall[] = []
  const begun = new Map<string, { readonly text: string; readonly began: number }>()
  for (const [number, line] of trace.split('\n').entries()) {
    const [prefix = '', thread = '', resumed] = /^(\d+) +(<\.\.\. \w+ resumed>)?/.exec(line) ?? []
    const { text, began } = (resumed === undefined ? null : begun.get(thread)) ?? { text: '', began: number }
    const whole = text + line.slice(prefix.length)
    begun.delete(thread)
    if (whole.endsWith(unfinished)) begun.set(thread, { text: whole.slice(0, -unfinished.length), began })
    else {
      const call = readCall(whole)
      if (call !== null) calls.push({ ...call, began, ended: number })
    }
  }
  // strace may miss the end of a killed thread.
  for (const { text, began } of begun.values()) {
    const call = readCall(`${text}) = ?`)
    if (call !== null) calls.push({ ...call, began, ended: began })
  }
  return calls.toSorted((a, b) => a.ended - b.ended)
}

function readCall(text: string): Omit<SystemCall, 'began' | 'ended'> | null {
  const kind = kindOfCall.get(text.slice(0, text.indexOf('(')))
  const result = text.slice(text.lastIndexOf(' = ') + 3)
  const isKilledWrite = kind === 'write' && /^\?(?! E)/.test(result)
  if (kind === undefined || !(isKilledWrite || /^\d/.test(result))) return null
  const strings = text.split('"').flatMap((part, at) => (at % 2 === 1 ? [decode(part)] : []))
  const [, descriptor, file = ''] = /(\w+)<([^>]*)>/.exec(kind === 'open' ? result : text.split('"', 1)[0]!) ?? []
  const path = decode(file).toString()
  const call = { kind, path, target: '', descriptor: Number(descriptor), flags: [], bytes: Buffer.alloc(0) }
  if (kind === 'open') return { ...call, flags: text.match(/O_\w+/g) ?? [] }
  if (isKilledWrite) return { ...call, bytes: Buffer.concat(strings) }
  if (kind === 'write') return { ...call, bytes: Buffer.concat(strings).subarray(0, Number.parseInt(result, 10)) }
  if (kind === 'sync') return call
  const [from = '', target = ''] = strings.map(String).map(name => (isAbsolute(name) ? join(name) : join(path, name)))
  return { ...call, path: from, target }
}

function decode(escaped: string): Buffer {
  return escaped.startsWith('\\x') ? Buffer.from(escaped.replaceAll('\\x', ''), 'hex') : Buffer.from(escaped)
}
