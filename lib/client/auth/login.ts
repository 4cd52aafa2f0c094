// The login of a client, from its options.
import { refuseInput } from '../../base/errors/errors.ts'
import { nodeOnlyNames } from '../options.ts'

/** Either a token, or a user and a password; all null for none. */
interface Login {
  readonly user: string | null
  readonly password: string | null
  readonly token: string | null
}

type LoginOptions = { readonly [Name in keyof Login]?: string | undefined } & {
  readonly [Name in (typeof nodeOnlyNames)[number]]?: unknown
}

/** @throws StrettoError BAD_REQUEST */
export function loginOf(options: LoginOptions): Login {
  const { user, password, token } = options
  for (const name of nodeOnlyNames) if (options[name] !== undefined) refuseInput(`${name} works only in Node`)
  if (token !== undefined && (user !== undefined || password !== undefined)) {
    refuseInput('a token cannot be combined with a user and a password')
  }
  if ((user === undefined) !== (password === undefined)) {
    refuseInput('a login needs both a user and a password')
  }
  return { user: user ?? null, password: password ?? null, token: token ?? null }
}
