// What `connect` and `connectMachine` do in Node and not in a web page: they prove the peer secret, and warn.
import type { Env } from '../base/env.ts'
import { refuseInput } from '../base/errors.ts'
import { errorText } from '../base/usage-error.ts'
import type { ClientLinkHandler, ClientNet } from '../network/net.ts'
import { secretOf } from '../network/secret-value.ts'
import type { ClientTls } from '../network/tls/client-tls.ts'
import { clientFrameKind, ignoredLoginFlag } from '../protocol/client.ts'
import { type Connect, type ConnectMachine, connectMachineOver, connectOver } from './connect.ts'
import { createNet, thisProcess } from './node-net.ts'
import type { ClientOptions } from './options.ts'
import { warnOfClientVariables } from './unread-variables.ts'

/** How the clients of a program behave. */
interface ClientConduct {
  readonly verifiesNode: boolean
  readonly warn: (text: string) => void
}

const ofLibrary: ClientConduct = { verifiesNode: true, warn: text => process.emitWarning(text) }

export function connectInNode(conduct = ofLibrary): Connect {
  const origin = thisProcess()
  return <V>(endpoints: readonly string[], options: ClientOptions<V> = {}) => {
    const client = connectOver(origin, netFor(options, conduct))<V>(endpoints, withoutSecret(options))
    warnOfClientVariables(options)
    return client
  }
}

export function connectMachineInNode(): ConnectMachine {
  return (endpoints, options = {}) => {
    const client = connectMachineOver(netFor(options, ofLibrary))(endpoints, withoutSecret(options))
    warnOfClientVariables(options, ['token', 'tls'])
    return client
  }
}

type LoginOptions = Pick<ClientOptions, 'peerSecret' | 'user' | 'token'>

/** The secret belongs to the network. Options that are no object are left for the client to refuse. */
function withoutSecret<Options extends LoginOptions>(options: Options): Options {
  return options?.peerSecret === undefined ? options : { ...options, peerSecret: undefined }
}

function netFor(options: LoginOptions, { verifiesNode, warn }: ClientConduct) {
  return (env: Env, tls: ClientTls | undefined, endpoints: readonly string[]): ClientNet => {
    const { peerSecret } = options
    const terms = peerSecret === undefined ? null : { secrets: [readSecret(peerSecret)], verifiesNode }
    const net = createNet(env, tls, endpoints, terms)
    if (options.user === undefined && options.token === undefined) return net
    return onIgnoredLogin(net, () =>
      warn(`the cluster at ${endpoints.join(', ')} has no users, so it ignores the login of this client`)
    )
  }
}

/** Calls `report` for the first welcome with `ignoredLoginFlag`. It is at the start of its message. */
function onIgnoredLogin(net: ClientNet, report: () => void): ClientNet {
  let isReported = false
  const watching = (handler: ClientLinkHandler): ClientLinkHandler => ({
    open: link => handler.open(link),
    closed: by => handler.closed(by),
    message: bytes => {
      if (!isReported && bytes[4] === clientFrameKind.welcome && (bytes[5]! & ignoredLoginFlag) !== 0) {
        isReported = true
        report()
      }
      handler.message(bytes)
    }
  })
  return { dial: (address, handler) => net.dial(address, watching(handler)) }
}

/** @throws StrettoError BAD_REQUEST */
function readSecret(value: unknown): Uint8Array {
  try {
    return secretOf(value, 'peerSecret')
  } catch (error) {
    refuseInput(errorText(error))
  }
}
