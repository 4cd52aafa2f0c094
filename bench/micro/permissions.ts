// Measures what it costs to check the permissions of a command: a user with many roles, each on prefixes of its own,
// and puts of many keys.
//
//   node --import tsx bench/micro/permissions.ts [roles, default 1000] [keys, default 1000000]

import { access, type Permission } from '../../lib/protocol/kv/auth.ts'
import type { PutCommand } from '../../lib/protocol/kv/commands.ts'
import { rightsOf } from '../../lib/state/kv/auth/rights.ts'
import { commandRefusal } from '../../lib/state/kv/commands/command-table.ts'
import { IndexTable } from '../../lib/state/kv/indexes/index-table.ts'
import { LeaseTable } from '../../lib/state/kv/leases/lease-table.ts'

const [roles = 1_000, keys = 1_000_000] = process.argv.slice(2).map(Number)
const encoder = new TextEncoder()
const permission = (from: string, to: string): Permission => {
  return { access: access.read | access.write, from: encoder.encode(from), to: encoder.encode(to) }
}
const begun = performance.now()
const rights = rightsOf(
  'service',
  new Map(Array.from({ length: roles }, (_, at) => [`role${at}`, [permission(`team-${at}/`, `team-${at}0`)]]))
)
const built = performance.now()
const commands = Array.from({ length: keys }, (_, at): PutCommand => {
  const key = encoder.encode(`team-${at % roles}/keys/${at}`)
  return { op: 'put', key, value: key, ifRevision: null, previous: false, leaseId: 0, ttlMs: 0, fencing: null }
})
const state = { leases: new LeaseTable(), indexes: new IndexTable() }
let refused = 0
// Processor time: other processes do not count.
const from = process.cpuUsage()
for (const command of commands) if (commandRefusal(rights, command, state) !== null) refused++
const microseconds = process.cpuUsage(from).user / keys
console.log(
  JSON.stringify({
    roles,
    keys,
    refused,
    mergeMs: Math.round(built - begun),
    checkMicroseconds: Math.round(1_000 * microseconds) / 1_000
  })
)
