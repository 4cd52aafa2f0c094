// The login of a client in Node, whose token or password may be in a file that is renewed while the client runs.
import { resolve } from 'node:path'
import { refuseInput } from '../../base/errors/errors.ts'
import { errorText, UsageError } from '../../base/errors/usage-error.ts'
import type { ClientLink, ClientNet } from '../../network/net.ts'
import { isRegularFile, renewable } from '../../network/renewable.ts'
import { readLoginFile } from '../../network/secret-file.ts'
import { clientFrameKind, framesOf, readErrorReply } from '../../protocol/client.ts'
import type { ClientOptions } from '../options.ts'

type LoginSources = Pick<ClientOptions, 'token' | 'tokenFile' | 'password' | 'passwordFile'>
type Secret = { readonly token?: string; readonly password?: string }

/** Every token that a cluster issues has this form, so a shorter beginning of it is a half-written file. */
const issuedToken = /^stretto-[\w-]{43}$/

/**
 * Reads the token or the password from its file. Returns it, and a function that wraps a network so that each new
 * connection logs in with the content that the file has by then.
 * @throws StrettoError BAD_REQUEST
 */
export function readLoginFiles(
  options: LoginSources,
  warn: (text: string) => void
): [secret: Secret, renewing: (net: ClientNet) => ClientNet] {
  if (options.tokenFile !== undefined && options.passwordFile !== undefined)
    refuseInput('tokenFile and passwordFile cannot be used together')
  const kind = options.tokenFile === undefined ? 'password' : 'token'
  const option = `${kind}File` as const
  const file = options[option]
  if (file === undefined) return [{}, net => net]
  if (typeof file !== 'string' || file === '') refuseInput(`${option} must be the name of a file`)
  if (options[kind] !== undefined) refuseInput(`${option} and ${kind} cannot be used together`)
  const path = resolve(file)
  const isRenewable = isRegularFile(path)
  const read = (previous: string | null): string => {
    if (previous !== null && !isRenewable) return previous
    const text = readLoginFile(kind, option, previous === null ? file : path)
    if (issuedToken.test(previous ?? '') && !issuedToken.test(text))
      throw new UsageError(`${path} does not contain a whole token`)
    return text
  }
  try {
    const current = renewable(read, fault => warn(`${fault}; the previous ${kind} remains in use`))
    return [{ [kind]: current() }, net => renewingNet(net, kind, current)]
  } catch (error) {
    refuseInput(errorText(error))
  }
}

/**
 * A node keeps a connection whose login has failed, and refuses each of its requests. Such a connection is closed here
 * once the file has changed, because the client would otherwise never log in again.
 */
function renewingNet(net: ClientNet, kind: keyof Secret, current: () => string): ClientNet {
  let latest = ''
  return {
    ...net,
    login: () => ({ [kind]: latest }),
    dial: (address, handler) => {
      let sent = ''
      const link: ClientLink = net.dial(address, {
        open: opened => {
          sent = latest = current()
          handler.open(opened)
        },
        closed: by => handler.closed(by),
        message: bytes => {
          if (refusesLogin(bytes) && current() !== sent) link.close()
          else handler.message(bytes)
        }
      })
      return link
    }
  }
}

function refusesLogin(message: Uint8Array): boolean {
  try {
    const isRefusal = (frame: Uint8Array): boolean =>
      frame[4] === clientFrameKind.refused && readErrorReply(frame).code === 'UNAUTHENTICATED'
    return framesOf(message)?.some(isRefusal) === true
  } catch {
    // The connection reports a malformed message.
    return false
  }
}
