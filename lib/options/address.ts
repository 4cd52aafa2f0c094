// Parses and formats `host:port` and `[::1]:7001`, and recognizes loopback and wildcard hosts.
import { isIP, isIPv4, isIPv6 } from 'node:net'
import { UsageError } from '../base/errors/usage-error.ts'

export interface Address {
  /** A name, or an IP address without brackets. */
  readonly host: string
  /** 0 to 65535; 0 lets the operating system choose a free port. */
  readonly port: number
}

/** Host names, also with underscores: Docker Compose creates them. */
const hostPattern = /^(?=.{1,253}$)\w([\w-]{0,61}\w)?(\.\w([\w-]{0,61}\w)?)*\.?$/

/** An address with a login is refused without repeating it. @throws UsageError */
export function refuseCredentials(text: string): void {
  if (text.includes('@')) throw new UsageError("an address has a login before '@': write only host:port")
}

/** @throws UsageError unless `text` is a host and a port */
export function parseAddress(text: string): Address {
  refuseCredentials(text)
  const match = /^(?:\[([^\]]*)\]|([^:[\]]*)):(\d{1,5})$/.exec(text.trim())
  if (match === null) {
    if (isIPv6(text.trim()))
      throw new UsageError(
        `'${text}' has no port: write an IPv6 address as ${bracketed6(text.trim().replace(/%.*/, ''))}`
      )
    throw new UsageError(`'${text}' is not an address: write host:port, such as 127.0.0.1:7001 or [::1]:7001`)
  }
  const [, bracketed, plain, digits] = match
  const port = Number(digits)
  if (port > 65_535) throw new UsageError(`'${text}' has port ${port}: the highest port is 65535`)
  if (bracketed !== undefined) {
    if (bracketed.includes('%'))
      throw new UsageError(`'${text}' has an IPv6 zone, which belongs to one machine: use an address without '%'`)
    if (!isIPv6(bracketed)) throw new UsageError(`'${text}' has no IPv6 address between its brackets`)
    return { host: bracketed, port }
  }
  if (!isHost(plain!)) throw new UsageError(`'${text}' has no valid host before the colon`)
  return { host: plain!, port }
}

/** `::1:7001` is a valid address, but more likely one with its port. */
function bracketed6(text: string): string {
  const [, host = '', port = ''] = /^(.*):(\d{4,5})$/.exec(text) ?? []
  return isIPv6(host) ? `[${host}]:${port}` : `[${text}]:7001`
}

function isHost(text: string): boolean {
  if (isIPv4(text)) return true
  // `1.2.3` would be a valid name, but is more likely a mistyped IPv4 address.
  return hostPattern.test(text) && !/^[\d.]+$/.test(text)
}

export function formatAddress({ host, port }: Address): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`
}

/** True if only this machine can reach the host. Names other than `localhost` may resolve to any machine. */
export function isLoopback(host: string): boolean {
  const name = host.toLowerCase().replace(/\.$/, '')
  if (name === 'localhost' || name.endsWith('.localhost')) return true
  if (isIPv4(name)) return name.startsWith('127.')
  return isIP(name) === 6 && (/^(0{1,4}:){7}0{0,3}1$/.test(name) || name === '::1' || name.startsWith('::ffff:127.'))
}

/** True for an address that listens on all interfaces and cannot be dialled. */
export function isWildcard(host: string): boolean {
  return host === '0.0.0.0' || /^[0:]+$/.test(host)
}
