// Describes what a handler has thrown, for the record of its job.

import { hasCode, isError, retryableCodes, StrettoError } from '../../base/errors.ts'
import { stringOfThrown } from '../../base/message-text.ts'
import { encodeText } from '../../client/encoding.ts'
import { errorLengthMax, type JobHeader } from './job-record.ts'

const causesMax = 5
const stackLengthMax = 2000
/**
 * A full quota lets a record double its size. The smallest one has about 100 bytes, and the loss of a worker adds 35
 * beside the error.
 */
const shortErrorBytes = 60

/** Whether the cluster has no room for a write, or has not answered it. The same write may succeed later. */
export function isPassingFault(error: unknown): error is StrettoError {
  return hasCode(error, ...retryableCodes, 'SESSION_EXPIRED', 'QUOTA_EXCEEDED')
}

/** Never throws, although a handler can throw anything, such as an object whose getters throw. */
export function describeFailure(thrown: unknown): Pick<JobHeader, 'stack'> & { readonly error: string } {
  try {
    const chain = new Set([thrown])
    for (const each of chain) {
      // A failed connection to a name with several addresses has its reasons in `errors`.
      const { cause, errors } = Object(each) as { cause?: unknown; errors?: unknown }
      for (const next of [cause, ...(Array.isArray(errors) ? (errors as unknown[]) : [])])
        if (next !== undefined && next !== null && chain.size <= causesMax) chain.add(next)
    }
    // Each error gets an equal share of the length, so that a long message leaves room for its causes.
    const texts = Array.from(chain, each => textOf(each).slice(0, errorLengthMax / chain.size))
    const { stack } = Object(thrown) as { stack?: unknown }
    return {
      error: texts.join('; caused by '),
      stack: typeof stack === 'string' ? stack.slice(0, stackLengthMax) : undefined
    }
  } catch {
    return { error: stringOfThrown(thrown), stack: undefined }
  }
}

/** Keeps only as much of the error as a full quota accepts. That counts the bytes of its JSON, and not characters. */
export function withShortError<Job extends JobHeader>(job: Job): Job {
  if (job.error === null) return job
  let [error, bytes] = ['', 0]
  for (const character of job.error) {
    bytes += encodeText(JSON.stringify(character)).length - '""'.length
    if (bytes > shortErrorBytes) break
    error += character
  }
  return { ...job, error, stack: undefined }
}

function textOf(thrown: unknown): string {
  const text = stringOfThrown(thrown)
  if (isError(thrown) || !text.startsWith('[object ')) return text
  const { message } = thrown as { message?: unknown }
  try {
    const json = JSON.stringify(thrown)
    return typeof message === 'string' ? `${message} ${json}` : json
  } catch {
    return typeof message === 'string' ? message : text
  }
}
