// Logs slow requests with their client, operation, key prefix and slowest stage.

import { codeOfNumber } from '../../base/errors/errors.ts'
import { LineLimit } from '../../node/run/log.ts'
import { readStages, writeStages } from '../../protocol/timings.ts'
import { prefixOf } from '../key-prefix.ts'
import { type ClientIdentity, type ClientRequest, operationNames, specialOperation } from './client-request.ts'

/**
 * One cause, such as an election, makes many requests slow.
 * Further ones are counted, and the next line contains their number.
 */
const linesMax = 5
const windowMs = 10_000

interface Subject {
  readonly operation: string
  /** The first key up to its last `/`, at most 64 characters. Whole keys are not logged. */
  readonly prefix: string
}

export interface SlowLine extends Subject {
  /** The names of the calls to a defined machine. */
  readonly call?: string
  readonly client: string | null
  readonly address: string
  /** Milliseconds from arrival to answer. */
  readonly ms: number
  /** The longest stage; null if unknown. */
  readonly stage: string | null
  readonly stages: Readonly<Record<string, number>>
  /** Error code of the refusal; null if the request was answered. */
  readonly refused: string | null
  /** Number of slow requests that were not logged since the last line. */
  readonly suppressed: number
}

/** A rate-limited log of slow requests. */
export class SlowLog {
  /** Their names must differ from those in `node/counters.ts`. */
  readonly counters = { slowRequests: 0 }
  /** Requests that take at least this long are slow. May change at run time. */
  slowMs = Number.POSITIVE_INFINITY
  readonly #log: (line: SlowLine) => void
  readonly #limit = new LineLimit(linesMax, windowMs)

  constructor(log: (line: SlowLine) => void) {
    this.#log = log
  }

  /**
   * @param refused - Number of the error, 0 for none.
   * @param now - Milliseconds of the Env's clock.
   */
  report(
    identity: ClientIdentity,
    request: ClientRequest,
    stagesMs: readonly number[],
    refused: number,
    now: number
  ): void {
    // An idle client repeats an empty read throughout an outage (`rollback-probe.ts`), and no caller waits for it.
    if (request.content?.isEmpty) return
    this.counters.slowRequests++
    if (!this.#limit.admits(now)) return
    const names = request.of === 'write' ? writeStages : readStages
    const stages: Record<string, number> = {}
    for (const [at, ms] of stagesMs.entries()) stages[names[at]!] = toHundredths(ms)
    const slowest = stagesMs.indexOf(Math.max(...stagesMs))
    const call = request.calls?.names()
    this.#log({
      client: identity.name,
      address: identity.address,
      ...subjectOf(request),
      ...(call !== undefined && { call }),
      ms: toHundredths(now - request.arrivedAt),
      stage: names[slowest] ?? null,
      stages,
      refused: refused === 0 ? null : codeOfNumber(refused),
      suppressed: this.#limit.takeSuppressed()
    })
  }
}

function subjectOf({ of, operation, content }: ClientRequest): Subject {
  if (operation === specialOperation.resolve) return { operation: 'resolve', prefix: '' }
  if (content === null) return { operation: of === 'write' ? 'command' : 'question', prefix: '' }
  const isUnknown = operation === specialOperation.command || operation === specialOperation.query
  return { operation: isUnknown ? 'unknown' : operationNames.get(operation)!, prefix: prefixOf(content.firstKey()) }
}

/** Formats a line as text. */
export function slowText({ client, operation, call, prefix, ms, stage, refused }: SlowLine): string {
  const what = call === undefined ? operation : `${operation} ${call}`
  const where = prefix === '' ? '' : ` under ${JSON.stringify(prefix)}`
  const why = stage === null ? '' : `, most of it in ${stage}`
  const end = refused === null ? '' : `, refused: ${refused}`
  return `${what}${where} of ${JSON.stringify(client)} took ${ms} ms${why}${end}`
}

/** Rounds to two decimal places. */
export function toHundredths(value: number): number {
  return Math.round(value * 100) / 100
}
