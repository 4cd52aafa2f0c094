// Reads an HTTP request for a key or for a call of a machine, so that both have the same limits and errors.
import type { IncomingMessage } from 'node:http'
import { type ErrorCode, refuseInput, StrettoError } from '../../base/errors/errors.ts'
import { quote } from '../../base/errors/message-text.ts'
import { closestName } from '../../options/closest-name.ts'
import type { JsonReply } from './reply.ts'

/** Returns the response to a compressed body, or else null. */
export function encodingRefusal({ headers }: IncomingMessage): JsonReply | null {
  const { 'content-encoding': encoding = 'identity' } = headers
  if (encoding.toLowerCase() === 'identity') return null
  const error = `content-encoding ${quote(encoding)} is not supported: send the value as it is`
  return { status: 415, headers: { 'accept-encoding': 'identity' }, body: { error } }
}

export function queryOf({ url = '' }: IncomingMessage): URLSearchParams {
  return new URLSearchParams(url.replace(/^[^?]*/, ''))
}

/**
 * @param what - The name of the request in an error message.
 * @throws StrettoError BAD_REQUEST for an unknown parameter
 */
export function readParameters(request: IncomingMessage, what: string, known: readonly string[]): URLSearchParams {
  const parameters = queryOf(request)
  for (const name of parameters.keys()) {
    if (known.includes(name)) continue
    const near = closestName(name, known)
    const hint = near === null ? `${what} supports ${known.join(', ') || 'none'}` : `did you mean ${near}?`
    refuseInput(`unknown query parameter: ${hint}`)
  }
  return parameters
}

/** @throws StrettoError BAD_REQUEST */
export function readConsistency<Choice>(parameters: URLSearchParams, choices: readonly Choice[]): Choice | undefined {
  const text = parameters.get('consistency')
  if (text === null) return undefined
  return choices.find(choice => choice === text) ?? refuseInput(`invalid consistency: use one of ${choices.join(', ')}`)
}

/** Returns why the request was refused. That is null for a success, and for a write that may be applied later. */
export async function auditedCodeOf(answer: Promise<unknown>): Promise<ErrorCode | null> {
  try {
    await answer
    return null
  } catch (error) {
    if (!(error instanceof StrettoError)) return 'UNAVAILABLE'
    return error.fate === 'unknown' ? null : error.code
  }
}
