// The login of the commands that connect to a cluster: a user with its password or a token, and the peer secret.
// None of these secrets is ever an argument.
import type { Command } from 'commander'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { UsageError } from '../../../lib/base/errors/usage-error.ts'
import { isRegularFile } from '../../../lib/network/renewable.ts'
import { readLoginFile, readPeerSecret } from '../../../lib/network/secret-file.ts'
import { readSecretValue } from '../../../lib/options/peer-secret.ts'
import { askSecret, secretInEnvironment } from '../input/read-secret.ts'
import { CommandError, errorLine, exitCodeOf } from '../process/exit-code.ts'

export interface LoginOptions {
  readonly user?: string
  readonly passwordFile?: string
  readonly tokenFile?: string
  readonly peerSecretFile?: string
}

/** The login options of the client; none of them for no login. */
export interface Login {
  readonly user?: string
  readonly password?: string
  readonly token?: string
  readonly peerSecret?: Uint8Array
}

export function addLoginOptions(command: Command): void {
  command
    .option(
      '--user <name>',
      'user to log in as; prompts for the password unless --password-file or STRETTO_PASSWORD is set'
    )
    .option('--password-file <file>', 'file with the password of the user')
    .option('--token-file <file>', 'file with a token to log in with; or set STRETTO_TOKEN')
    .option(
      '--peer-secret-file <file>',
      'file with the peer secret, for nodes with --require-auth; or set STRETTO_PEER_SECRET'
    )
}

/**
 * The options whose variables do not count, because a flag replaces the login of the environment. STRETTO_PASSWORD_FILE
 * without a STRETTO_USER is for the user of the flag.
 */
export function replacedLogin({ user }: LoginOptions, isFlag: (name: string) => boolean): readonly string[] {
  const { STRETTO_USER: other = '' } = process.env
  if (isFlag('tokenFile')) return ['user', 'passwordFile']
  if (isFlag('user') && other !== '' && other !== user) return ['tokenFile', 'passwordFile']
  return isFlag('user') || isFlag('passwordFile') ? ['tokenFile'] : []
}

/** @throws UsageError */
export async function readLogin(options: LoginOptions): Promise<Login> {
  const peerSecret = peerSecretOf(options)
  return { ...(await readUser(options)), ...(peerSecret && { peerSecret }) }
}

/** @throws UsageError */
function peerSecretOf({ peerSecretFile: file }: LoginOptions): Uint8Array | null {
  const { STRETTO_PEER_SECRET: value = '', STRETTO_PEER_SECRET_FILE: fileOfNode } = process.env
  if (file === undefined) return value === '' ? null : readSecretValue('STRETTO_PEER_SECRET', value)
  try {
    return readPeerSecret(file)
  } catch (error) {
    if (file !== fileOfNode) throw error
    // The variable may be meant for a node that runs as another user, and the command may not need the secret.
    process.stderr.write(`STRETTO_PEER_SECRET_FILE is ignored: ${errorLine(error)}\n`)
    return null
  }
}

async function readUser({ user, passwordFile, tokenFile }: LoginOptions): Promise<Login> {
  if (user === undefined) {
    if (passwordFile !== undefined) throw new UsageError('--password-file requires --user')
    if (tokenFile !== undefined) return { token: readLoginFile('token', '--token-file', tokenFile) }
    const token = secretInEnvironment('STRETTO_TOKEN').trim()
    return token === '' ? {} : { token }
  }
  if (tokenFile !== undefined) throw new UsageError('--token-file and --user cannot be used together')
  if (passwordFile !== undefined) return { user, password: readLoginFile('password', '--password-file', passwordFile) }
  const password = secretInEnvironment('STRETTO_PASSWORD')
  if (password !== '') return { user, password }
  if (process.stdin.isTTY) return { user, password: await askSecret(`password of ${user}: `) }
  throw new UsageError('the password is missing: add --password-file, or set STRETTO_PASSWORD')
}

/** Replaces the token or password by the name of its file, which a client reads again when it reconnects. */
export function withLoginFiles(login: Login, { tokenFile, passwordFile }: LoginOptions): object {
  if (tokenFile !== undefined && isRegularFile(tokenFile)) return { ...login, token: undefined, tokenFile }
  if (passwordFile !== undefined && isRegularFile(passwordFile)) return { ...login, password: undefined, passwordFile }
  return login
}

/** Adds what may be wrong with a login that the cluster has refused, though a name or password can be so. */
export function explainLogin({ user = '', password = '' }: Login, error: unknown): unknown {
  if (!(error instanceof StrettoError && error.code === 'UNAUTHENTICATED')) return error
  for (const [name, text] of Object.entries({ user, password })) {
    const isSpaced = text.trim() !== text
    if (!isSpaced && !/\s#/.test(text)) continue
    const found = isSpaced ? 'begins or ends with a space' : "contains ' #', which does not start a comment here"
    return new CommandError(exitCodeOf(error), `${errorLine(error)}: the given ${name} ${found}`)
  }
  return error
}

/** Hands the login to the processes that this one starts, by the environment: they call `inheritedLogin`. */
export function passLogin({ user, password, token, peerSecret }: Login): void {
  const secret = peerSecret && Buffer.from(peerSecret).toString('hex')
  for (const [name, value] of Object.entries({ USER: user, PASSWORD: password, TOKEN: token, SECRET_HEX: secret })) {
    if (value === undefined) delete process.env[`STRETTO_${name}`]
    else process.env[`STRETTO_${name}`] = value
  }
}

export function inheritedLogin(): Login {
  const { STRETTO_USER: user = '', STRETTO_PASSWORD: password = '', STRETTO_TOKEN: token = '' } = process.env
  const { STRETTO_SECRET_HEX: secret = '' } = process.env
  const proof = secret === '' ? {} : { peerSecret: Buffer.from(secret, 'hex') }
  if (user !== '') return password === '' ? proof : { user, password, ...proof }
  return token === '' ? proof : { token, ...proof }
}

/** The Authorization header for plain HTTP; undefined for no login. */
export function authorizationOf({ user, password, token }: Login): string | undefined {
  if (token !== undefined) return `Bearer ${token}`
  return user === undefined ? undefined : `Basic ${Buffer.from(`${user}:${password}`).toString('base64')}`
}
