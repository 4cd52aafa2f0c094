// `stretto lease ...`: grants, renews, revokes and lists leases.
import type { Command } from 'commander'
import { UsageError } from '../../lib/base/errors/usage-error.ts'
import { formatDuration, parseDuration } from '../../lib/base/text/duration-text.ts'
import type { Client, LeaseInfo } from '../../lib/client/client.ts'
import { jsonOfBytes } from '../../lib/node/json-entry.ts'
import { ttlMsMax } from '../../lib/protocol/kv/commands.ts'
import type { LeaseId } from '../../lib/protocol/kv/fields.ts'
import { type Action, type Actions, addActions } from '../support/options/actions.ts'
import { type ClientOptions, parseLeaseId } from '../support/options/client-options.ts'
import {
  counted,
  formatKey,
  outputOf,
  printJson,
  printLine,
  printResult,
  printTable,
  printValue
} from '../support/output/print.ts'
import { CommandError, exitCode } from '../support/process/exit-code.ts'

interface LeaseOptions extends ClientOptions {
  readonly keys?: boolean
}

type Db = Client<Uint8Array>

const actions: Actions<LeaseOptions> = {
  list: {
    takes: '',
    summary: 'list all leases (default)',
    prepare: (_, options) => db => list(db, options)
  },
  grant: {
    takes: 'TTL',
    summary: 'create a lease for a time such as 30s and print its id; it is not renewed automatically',
    prepare: ([text], options) => {
      const ttl = parseDuration(text!, ttlMsMax)
      return db => grant(db, ttl, options)
    }
  },
  renew: actionOnLease('restart the ttl of a lease', renew),
  revoke: actionOnLease('end a lease and delete its keys', revoke),
  ttl: actionOnLease('print the remaining time of a lease', show)
}

function actionOnLease(
  summary: string,
  run: (db: Db, id: LeaseId, options: LeaseOptions) => Promise<void>
): Action<LeaseOptions> {
  return {
    takes: 'ID',
    summary,
    prepare: ([text], options) => {
      const id = parseLeaseId('the id of the lease', text!)
      return db => run(db, id, options)
    }
  }
}

export function lease(command: Command): void {
  command.option('--keys', 'ttl: also print the keys attached to the lease')
  addActions(command, actions, 'list')
  command.addHelpText('after', '\nExit code 3: the lease does not exist.')
  command.hook('preAction', () => {
    const { keys } = command.opts<LeaseOptions>()
    if (keys === true && command.processedArgs[0] !== 'ttl') throw new UsageError("--keys requires 'stretto lease ttl'")
  })
}

/** Closing the client does not revoke the lease: it lasts for its ttl. */
async function grant(db: Db, ttlMs: number, options: LeaseOptions): Promise<void> {
  const { id, ttl } = await db.lease({ ttl: ttlMs })
  printResult(options, { id, ttl }, id, `lease ${id} granted for ${formatDuration(ttl)}`)
}

async function renew(db: Db, id: LeaseId, options: LeaseOptions): Promise<void> {
  const ttl = await db.leases.renew(id)
  printResult(options, { id, ttl }, ttl, `lease ${id} renewed for ${formatDuration(ttl)}`)
}

async function revoke(db: Db, id: LeaseId, options: LeaseOptions): Promise<void> {
  const { revision, deleted } = await db.leases.revoke(id)
  const text = `lease ${id} revoked, ${counted(deleted, 'key')} deleted`
  printResult(options, { id, deleted, revision }, deleted, text)
}

async function show(db: Db, id: LeaseId, options: LeaseOptions): Promise<void> {
  const found = await db.leases.ttl(id, { keys: options.keys })
  if (found === null) throw new CommandError(exitCode.notFound, `lease ${id} not found`)
  const output = outputOf(options)
  if (output === 'value') printValue(found.remaining)
  else if (output === 'json')
    printJson({ ...found, ...(found.keys && { keys: found.keys.map(key => jsonOfBytes('key', key)) }) })
  else {
    await printLeases([found])
    for (const key of found.keys ?? []) printLine(formatKey(key))
  }
}

async function list(db: Db, options: LeaseOptions): Promise<void> {
  const output = outputOf(options)
  const all: LeaseInfo[] = []
  for await (const each of db.leases.list()) {
    if (output === 'json') printJson(each)
    else if (output === 'value') printValue(each.idText ?? each.id)
    else all.push(each)
  }
  if (output === 'table') await printLeases(all)
}

async function printLeases(all: readonly LeaseInfo[]): Promise<void> {
  const rows = all.map(({ id, idText, ttl, remaining, keyCount }) => [
    idText ?? id,
    formatDuration(ttl),
    formatDuration(remaining),
    keyCount
  ])
  await printTable(['lease', 'ttl', 'left', 'keys'], rows)
}
