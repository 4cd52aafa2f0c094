// Bugs in pipelined commits and reservations.
import { type Mutant, type Patch, without } from './mutant.ts'

const pipeline = 'lib/client/contention/pipeline.ts'

function inContention(name: string, ...patches: readonly Patch[]): Mutant {
  return { name, invariant: 'IK5', also: [], patches, by: { scenario: 'requests/many-callers-compete' } }
}

export const contention: readonly Mutant[] = [
  inContention(
    'pipelined-run-may-read-outside-its-transaction',
    without(pipeline, 'if (this.#fetches === 0 && this.#dueTick !== this.#session.tick) this.discard()'),
    without(pipeline, 'if (this.#dueTick === tick && this.#fetches === 0) this.discard()')
  ),
  inContention(
    'reservation-holds-back-plain-writes',
    {
      file: 'lib/server/reservations/reservations.ts',
      find: '  writeEnded(): void {',
      replace: '  get isHeld(): boolean { return !this.#table.isEmpty }\n  writeEnded(): void {'
    },
    {
      file: 'lib/server/clients/client-connection.ts',
      find: '    const { node } = runtime\n',
      replace:
        'const { node } = runtime\nif (this.#reservations.isHeld && frame[5] === 1) ' +
        'return void this.#parts.env.after(5, () => this.#closed || this.#write(frame, now))\n'
    },
    {
      file: 'lib/client/session-client.ts',
      find: '?? this.#send(this.#writes, request, options, deadline)',
      replace: '?? this.#send(options.commit ? this.#urgent : this.#writes, request, options, deadline)'
    }
  ),
  inContention(
    'pipelined-lookup-gives-a-false-revision',
    without('lib/collection/query/compared-reads.ts', 'pipelined!.guard(read.key, entry)')
  ),
  inContention('pipelined-error-is-not-confirmed', {
    file: 'lib/client/txn/run-attempts.ts',
    find: 'return writes || unconfirmed !== null ?',
    replace: 'return writes ?'
  }),
  inContention('pipelined-run-gets-a-false-revision', {
    file: pipeline,
    find: 'confirmed !== undefined || this.#dueTick === null',
    replace: 'true'
  })
]
