// Describes what a handler has thrown, for the record of its job.

import { hasCode, retryableCodes, StrettoError } from '../../base/errors/errors.ts'
import { stackOfThrown, textWithCauses } from '../../base/errors/failure-text.ts'
import { encodeText } from '../../client/values/encoding.ts'
import { errorLengthMax, type JobHeader } from './job-record.ts'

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
  return { error: textWithCauses(thrown, errorLengthMax), stack: stackOfThrown(thrown)?.slice(0, stackLengthMax) }
}

/** Keeps only as much of the error as a full quota accepts. That counts the bytes of its JSON, and not characters. */
export function withShortError<Job extends JobHeader>(job: Job): Job {
  if (job.error === null) return job
  let [beginning, bytes] = ['', 0]
  for (const character of job.error) {
    bytes += encodeText(JSON.stringify(character)).length - '""'.length
    if (bytes > shortErrorBytes) return { ...job, error: `${beginning}...`, stack: undefined }
    if (bytes <= shortErrorBytes - '...'.length) beginning += character
  }
  return { ...job, stack: undefined }
}
