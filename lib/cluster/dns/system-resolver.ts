// The rules by which programs on this machine resolve a name: those of resolv.conf, the hosts file and nsswitch.conf.
//
// The resolver of the system applies them too, but it has neither SRV records nor times to live, and cannot be
// cancelled. The resolvers of Node.js have all that, and apply none of the rules.
import { promises as dns, type RecordWithTtl, type SrvRecord } from 'node:dns'
import { readFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { hostname } from 'node:os'
import { isDescriptorShortage } from '../../base/errors/error-causes.ts'

/** The part of a resolver of `node:dns` that is used, and the files of its machine as they are now. */
export interface DnsResolver {
  /** The text of resolv.conf. */
  readonly configuration?: string
  /** The text of the hosts file. */
  readonly hosts?: string
  /** The text of nsswitch.conf. */
  readonly sources?: string
  resolveSrv(name: string): Promise<SrvRecord[]>
  resolve4(name: string, options: { ttl: true }): Promise<RecordWithTtl[]>
  resolve6(name: string, options: { ttl: true }): Promise<RecordWithTtl[]>
  cancel(): void
}

const ndotsMax = 15

/** Follows changes of the files, since a DHCP client or a VPN may rewrite them while a node runs. */
export class SystemResolver implements DnsResolver {
  #resolver: dns.Resolver | null = null
  #configuration = ''

  /** Later lines replace earlier ones, so the default comes before the file, and the variables after it. */
  get configuration(): string {
    const { LOCALDOMAIN: domains, RES_OPTIONS: options = '' } = process.env
    const ownDomain = /\.(.*)/.exec(hostname())?.[1] ?? ''
    const search = domains === undefined ? '' : `search ${domains || '.'}`
    return [`domain ${ownDomain}`, readText('/etc/resolv.conf'), search, `options ${options}`].join('\n')
  }

  get hosts(): string {
    const isWindows = process.platform === 'win32'
    return readText(isWindows ? `${process.env['SystemRoot']}\\System32\\drivers\\etc\\hosts` : '/etc/hosts')
  }

  get sources(): string {
    return readText('/etc/nsswitch.conf')
  }

  resolveSrv(name: string): Promise<SrvRecord[]> {
    return this.#current().resolveSrv(name)
  }

  resolve4(name: string, options: { ttl: true }): Promise<RecordWithTtl[]> {
    return this.#current().resolve4(name, options)
  }

  resolve6(name: string, options: { ttl: true }): Promise<RecordWithTtl[]> {
    return this.#current().resolve6(name, options)
  }

  cancel(): void {
    this.#resolver?.cancel()
  }

  /** A resolver keeps the name servers that it has found at its creation. */
  #current(): dns.Resolver {
    const { configuration } = this
    if (this.#resolver === null || configuration !== this.#configuration) {
      this.cancel()
      // With the defaults, a silent server takes half a minute to fail.
      const timeout = 1_000 * Math.min(30, numberOption(configuration, 'timeout') || 2)
      const tries = Math.min(5, numberOption(configuration, 'attempts') || 2)
      this.#resolver = new dns.Resolver({ timeout, tries })
      this.#configuration = configuration
    }
    return this.#resolver
  }
}

/** The names that `host` may mean in DNS, in the order in which they are tried. */
export function fullNamesOf(host: string, configuration = ''): string[] {
  if (host.endsWith('.')) return [host]
  const domains = linesOf(configuration, /^(?:search|domain)$/).findLast(words => words.length > 0) ?? []
  const completed = domains.map(domain => `${host}.${domain}`.replace(/\.+$/, ''))
  const dots = host.split('.').length - 1
  if (dots >= Math.min(ndotsMax, numberOption(configuration, 'ndots') ?? 1)) return [...new Set([host, ...completed])]
  const isSkipped = dots === 0 && completed.length > 0 && optionsOf(configuration).includes('no-tld-query')
  return [...new Set(isSkipped ? completed : [...completed, host])]
}

/**
 * The addresses of `host` in a hosts file, to which the search list does not apply. If `host` is an IP address, it is
 * returned unchanged.
 */
export function addressesInHosts(host: string, hosts = ''): string[] {
  if (isIP(host) !== 0) return [host]
  const name = host.toLowerCase()
  const addresses = hosts.split('\n').flatMap(line => {
    const [address = '', ...names] = line.replace(/#.*/, '').trim().toLowerCase().split(/\s+/)
    return names.includes(name) && isIP(address) !== 0 ? address : []
  })
  const four = addresses.filter(address => isIP(address) === 4)
  return [...new Set(four.length > 0 ? four : addresses)]
}

/** When the hosts file is read, by the text of nsswitch.conf. The source `resolve` of systemd reads it itself. */
export function hostsFileOrder(sources = ''): 'before DNS' | 'after DNS' | 'never' {
  const order = /^\s*hosts:([^#\n]*)/m.exec(sources)?.[1]?.split(/\s+/) ?? ['files']
  const files = order.findIndex(source => source === 'files' || source === 'resolve')
  if (files === -1) return 'never'
  return order.slice(0, files).includes('dns') ? 'after DNS' : 'before DNS'
}

/** The words after the keyword, for each line of resolv.conf that begins with it. */
function linesOf(configuration: string, keyword: RegExp): string[][] {
  const lines = configuration.split('\n').map(line =>
    line
      .replace(/[#;].*/, '')
      .trimEnd()
      .split(/\s+/)
  )
  return lines.filter(([first]) => keyword.test(first!)).map(words => words.slice(1))
}

function optionsOf(configuration: string): string[] {
  return linesOf(configuration, /^options$/).flat()
}

function numberOption(configuration: string, name: string): number | undefined {
  const option = optionsOf(configuration).findLast(each => each.startsWith(`${name}:`))
  return option === undefined ? undefined : Math.max(0, Number.parseInt(option.slice(name.length + 1), 10) || 0)
}

/** Empty if the machine has no such file, or the process may not read it. */
function readText(path: string): string {
  try {
    return readFileSync(path, 'utf8')
  } catch (error) {
    if (isDescriptorShortage(error)) throw error
    return ''
  }
}
