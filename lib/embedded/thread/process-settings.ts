// Gives the thread of a node the network settings of the application's thread.
//
// A thread has its own defaults for DNS, TCP, TLS and proxies. The application may have changed its defaults by flags,
// by variables or by calls. So this module copies the resulting values, and does not interpret any of their sources.
import dns from 'node:dns'
import https from 'node:https'
import net from 'node:net'
import tls from 'node:tls'
import { isDeepStrictEqual } from 'node:util'

interface Setting<Value> {
  read(): Value
  write(value: Value): void
}

/** Since Node.js 22.19 and 24.5, each thread has its own list of trusted CAs. */
const { getCACertificates, setDefaultCACertificates } = tls as {
  readonly getCACertificates?: () => string[]
  readonly setDefaultCACertificates?: (certificates: string[]) => void
}

function tlsDefault(name: 'DEFAULT_MIN_VERSION' | 'DEFAULT_MAX_VERSION' | 'DEFAULT_CIPHERS'): Setting<unknown> {
  return { read: () => tls[name], write: value => void Object.assign(tls, { [name]: value }) }
}

const settings: Readonly<Record<string, Setting<unknown>>> = {
  // The thread needs the path of the application's script, to find the AWS SDK that is installed beside it.
  argv: { read: () => process.argv, write: (argv: string[]) => void (process.argv = argv) },
  dnsOrder: { read: () => dns.getDefaultResultOrder(), write: dns.setDefaultResultOrder },
  autoSelectsFamily: { read: () => net.getDefaultAutoSelectFamily(), write: net.setDefaultAutoSelectFamily },
  familyAttemptMs: {
    read: () => net.getDefaultAutoSelectFamilyAttemptTimeout(),
    write: net.setDefaultAutoSelectFamilyAttemptTimeout
  },
  tlsVersionMin: tlsDefault('DEFAULT_MIN_VERSION'),
  tlsVersionMax: tlsDefault('DEFAULT_MAX_VERSION'),
  tlsCiphers: tlsDefault('DEFAULT_CIPHERS'),
  ...(setDefaultCACertificates && { trustedCAs: { read: getCACertificates!, write: setDefaultCACertificates } })
}

export type ProcessSettings = Readonly<Record<string, unknown>>

/** Runs in the thread of the application. Only a bucket needs the trusted CAs, which take long to load. */
export function readProcessSettings(hasBucket: boolean): ProcessSettings {
  const needed = Object.entries(settings).filter(([name]) => hasBucket || name !== 'trustedCAs')
  return Object.fromEntries(needed.map(([name, setting]) => [name, setting.read()]))
}

/**
 * Applies the settings in the thread of the node. It writes only those that differ: the list of CAs that Node reports
 * may omit those of the system, so writing it back could remove them.
 */
export function applyProcessSettings(values: ProcessSettings): void {
  for (const [name, value] of Object.entries(values)) {
    if (!isDeepStrictEqual(settings[name]!.read(), value)) settings[name]!.write(value)
  }
}

/** The variables with which a thread uses the proxy that Node.js has set up for this one; null if there is none. */
export function proxyVariables(): NodeJS.ProcessEnv | null {
  const { proxyEnv } = (https.globalAgent.options ?? {}) as { readonly proxyEnv?: NodeJS.ProcessEnv }
  return proxyEnv === undefined ? null : { ...proxyEnv, NODE_USE_ENV_PROXY: '1' }
}
