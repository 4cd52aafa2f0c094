// Warns of `STRETTO_` variables that the command reads, and a call of the library does not.

/** Each variable, and the options of which one says that the caller has thought of it. */
const clientVariables: Readonly<Record<string, readonly string[]>> = {
  STRETTO_USER: ['user', 'token', 'tokenFile'],
  STRETTO_TOKEN: ['token', 'tokenFile', 'user'],
  STRETTO_TOKEN_FILE: ['token', 'tokenFile', 'user'],
  STRETTO_TLS_CA: ['tls'],
  STRETTO_TLS_CERT: ['tls']
}

const reported = new Set<string>()

/** Warns once in a process. `option` is what the caller should pass instead; null if there is none. */
export function warnOfUnreadVariable(variable: string, option: string | null): void {
  if (reported.has(variable)) return
  reported.add(variable)
  const advice = option === null ? '' : `: pass the option \`${option}\``
  process.emitWarning(`${variable} is ignored, because only the command stretto reads variables${advice}`)
}

/** Warns if the environment has a login or certificates, and `options` have none, although they are `accepted`. */
export function warnOfClientVariables(options: object, accepted: readonly string[] = ['user', 'token', 'tls']): void {
  for (const [variable, names] of Object.entries(clientVariables)) {
    if (accepted.includes(names[0]!) && !names.some(name => name in options) && isSet(variable))
      warnOfUnreadVariable(variable, names[0]!)
  }
}

function isSet(variable: string): boolean {
  try {
    return Boolean(process.env[variable])
  } catch {
    // Deno needs a permission for each variable.
    return false
  }
}
