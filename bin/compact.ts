// `stretto compact REVISION`: compacts history older than a revision. With `--physical`, it also erases that history
// from the files of all members.
import type { Command } from 'commander'
import { parseDuration } from '../lib/base/duration-text.ts'
import { StrettoError } from '../lib/base/errors.ts'
import { UsageError } from '../lib/base/usage-error.ts'
import type { Client } from '../lib/client/client.ts'
import { listIndexes } from '../lib/collection/admin/index-admin.ts'
import { indexVersion } from '../lib/protocol/kv/indexes/commands.ts'
import { addClientOptions, type ClientOptions, parseWholeNumber, useClient } from './support/client-options.ts'
import { eraseMembers, type MemberErasure } from './support/erase-members.ts'
import { CommandError, exitCode } from './support/exit-code.ts'
import { NodeHttp } from './support/node-http.ts'
import { printResult } from './support/print.ts'

interface CompactOptions extends ClientOptions {
  readonly physical?: boolean
  readonly maxWait?: string
}

const maxWaitDefault = '1h'

const help = `
Without --physical, old values can no longer be read, but may stay in the files for a long time.
With it, --timeout limits each request and the time for which a member may be unreachable. Backups are not changed.`

const problems: Readonly<Record<Exclude<MemberErasure['state'], 'erased'>, string>> = {
  running: 'has not finished within --max-wait',
  failed: 'has failed',
  unreachable: 'is unreachable',
  'too-old': 'runs a release that cannot erase'
}

export function compact(command: Command): void {
  command
    .argument('<revision>', 'the oldest revision to keep readable')
    .option('--physical', 'also erase replaced and deleted data from the files of all members, and wait for that')
    .option('--max-wait <duration>', `with --physical: how long to wait for the members (default: ${maxWaitDefault})`)
    .addHelpText('after', help)
  addClientOptions(command)
  command.action(runCompact)
}

async function runCompact(text: string, options: CompactOptions): Promise<void> {
  const compacted = parseWholeNumber('REVISION', text, 1)
  if (options.physical === true) return compactPhysically(compacted, options)
  if (options.maxWait !== undefined) throw new UsageError('--max-wait requires --physical')
  await useClient(options, async ({ cluster }) => {
    const { revision } = await cluster.compact(compacted)
    const lines = [
      `compacted history before revision ${compacted}; the current revision is ${revision}`,
      `old values may stay in the files: 'stretto compact ${compacted} --physical' erases them`
    ]
    printResult(options, { compactedRevision: compacted, revision }, compacted, lines.join('\n'))
  })
}

async function compactPhysically(revision: number, options: CompactOptions): Promise<void> {
  const limits = { timeoutMs: parseDuration(options.timeout), waitMs: parseDuration(options.maxWait ?? maxWaitDefault) }
  await useClient(options, async (db, login) => {
    const { cluster } = db
    await requireReadyIndexes(db)
    await cluster.compact(revision).catch((error: unknown) => {
      // The command may be repeated, or follow an ordinary compaction.
      if (!(error instanceof StrettoError && error.code === 'COMPACTED')) throw error
    })
    const http = new NodeHttp(options, login)
    const members = await eraseMembers({ ...limits, http, revision, members: () => cluster.members() })
    const erased = members.filter(({ state }) => state === 'erased').map(({ id }) => id)
    const isComplete = erased.length === members.length
    const lines = [
      `erased what was replaced or deleted up to revision ${revision} on ${erased.join(', ') || 'no member'}`,
      'backups and exports are not changed'
    ]
    printResult(options, { compactedRevision: revision, erased: isComplete, members }, revision, lines.join('\n'))
    if (!isComplete) throw incompleteError(members)
  })
}

/** An unfinished build or drop stores the key at which it continues, which may be that of a deleted record. */
async function requireReadyIndexes(db: Client<Uint8Array>): Promise<void> {
  if ((await db.cluster.machineVersions()).inForce < indexVersion) return
  const index = (await listIndexes(db)).find(({ state }) => state !== 'ready')
  if (index === undefined) return
  const advice = "run the command again when 'stretto index list' shows only ready indexes"
  throw new CommandError(
    exitCode.unavailable,
    `index ${index.id} is ${index.state}, and may hold deleted data: ${advice}`
  )
}

function incompleteError(members: readonly MemberErasure[]): CommandError {
  const reasons = members.flatMap(({ id, address, state, detail }) =>
    state === 'erased' ? [] : [`${id} at ${address} ${problems[state]} (${detail})`]
  )
  const needsOperator = members.some(({ state }) => state === 'failed' || state === 'too-old')
  const text = `old data may remain: ${reasons.join('; ')}; resolve this and run the command again`
  return new CommandError(needsOperator ? exitCode.failed : exitCode.unavailable, text)
}
