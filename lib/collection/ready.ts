// `ready`: declares the indexes of a collection, and waits for their builds. Each request serves all of the indexes.
import { rejectUnknownOptions } from '../base/arguments.ts'
import { hasCode, StrettoError } from '../base/errors/errors.ts'
import { quote } from '../base/errors/message-text.ts'
import { pause, type WaitLimits } from '../client/connection/local-wait.ts'
import { type CallOptions, knownOptions } from '../client/options.ts'
import { readIndexStatuses } from '../client/store-requests.ts'
import type { IndexStatus } from '../protocol/kv/indexes/inspection.ts'
import { declarationOf, retryAfterFailureMs } from './definition/declaration.ts'
import type { ParsedIndex } from './definition/parse-indexes.ts'
import { pollPauseMs, waitFor } from './query/wait.ts'
import type { CollectionScope } from './scope/collection-scope.ts'

export async function awaitIndexes(scope: CollectionScope, options: CallOptions = {}): Promise<void> {
  const { session } = scope
  session.refuseIfClosed()
  rejectUnknownOptions(options, knownOptions.call)
  const deadline = options.timeout === undefined ? null : session.deadline(options)
  const firstReadiness = deadline === null ? session.firstReadiness : undefined
  // A start may take any time, as when it restores a backup. A program that gave up would begin that wait again.
  if (firstReadiness !== undefined)
    await waitFor(session.context, { deadline: Infinity, signal: options.signal }, () => firstReadiness)
  // Without a timeout, a build may take any time, but the cluster has to keep answering.
  const nextLimits = (): WaitLimits => ({ deadline: deadline ?? session.deadline({}), signal: options.signal })
  scope.noteUse()
  // An index that cannot be declared fails the call before any build has ended.
  const retryUntil = firstReadiness === undefined ? -Infinity : session.deadline({})
  if (scope.indexes.length === 0) return
  await declareIndexes(scope, nextLimits, retryUntil)
  let building: readonly ParsedIndex[] | null = null
  try {
    for (let pauses = 0; ; pauses++) {
      const indexes: readonly ParsedIndex[] = building ?? scope.indexes
      building = await waitFor(session.context, nextLimits(), isWanted => findBuilding(scope, indexes, isWanted))
      if (building.length === 0) return
      await pause(session.context, { deadline: deadline ?? Infinity, signal: options.signal }, pollPauseMs(pauses))
    }
  } catch (cause) {
    if (building === null || !hasCode(cause, 'TIMED_OUT')) throw cause
    const text = `the index ${quote(building[0]!.name)} is still being built: ${(cause as Error).message}`
    throw new StrettoError('TIMED_OUT', text, { fate: 'not-applied', cause })
  }
}

/**
 * A declaration may need a machine version that rises on demand. Just after a start, that may be refused for a moment,
 * because another member or the backup is still starting.
 */
async function declareIndexes(
  scope: CollectionScope,
  nextLimits: () => WaitLimits,
  retryUntil: number
): Promise<unknown> {
  const { context } = scope.session
  for (;;) {
    try {
      return await waitFor(context, nextLimits(), isWanted =>
        Promise.all(scope.indexes.map(index => scope.declare(index, isWanted)))
      )
    } catch (error) {
      const isDelayed = error instanceof StrettoError && error.reason === 'machine-version'
      if (!isDelayed || context.env.now() >= retryUntil) throw error
    }
    await pause(context, { ...nextLimits(), deadline: Infinity }, retryAfterFailureMs)
  }
}

/** Resolves with those of the indexes that are not built yet. */
async function findBuilding(
  scope: CollectionScope,
  indexes: readonly ParsedIndex[],
  isWanted: () => boolean
): Promise<readonly ParsedIndex[]> {
  while (isWanted()) {
    // A long build must not make the index look unused.
    scope.noteUse()
    await Promise.all(indexes.map(index => scope.declare(index, isWanted)))
    if (!isWanted()) break
    let listing: Promise<IndexStatus[]> | undefined
    const list = () => (listing ??= readIndexStatuses(scope.session))
    try {
      const built = await Promise.all(indexes.map(index => isBuilt(scope, index, list)))
      if (!built.includes(null)) return indexes.filter((_, at) => !built[at])
    } catch (error) {
      if (!hasCode(error, 'TIMED_OUT')) throw error
    }
  }
  return indexes
}

/** Resolves with null if the index has been dropped, and had to be declared again. */
async function isBuilt(
  scope: CollectionScope,
  index: ParsedIndex,
  list: () => Promise<IndexStatus[]>
): Promise<boolean | null> {
  const declaration = declarationOf(scope.session, index)
  const status = await declaration.inspect(scope.namespace.prefix, list)
  if (status?.state === 'invalid')
    throw new StrettoError(
      'CONDITION_FAILED',
      `the index ${quote(index.name)} is invalid: run \`stretto index rebuild ${status.id}\``
    )
  // The node would hide this index again, so another declaration would only repeat the loop, without a pause.
  if (status === null && declaration.isEnforced)
    throw new StrettoError('PERMISSION_DENIED', '`ready` needs the permission to read the collection')
  return status && status.state === 'ready'
}
