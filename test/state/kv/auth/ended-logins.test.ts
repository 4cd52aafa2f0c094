// Which ended logins the table of users remembers, also after a restart.
import { t } from 'tap'
import { pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import { loadAuthTable, packAuthTable } from '../../../../lib/state/kv/auth/auth-row.ts'
import { AuthTable } from '../../../../lib/state/kv/auth/auth-table.ts'

const user = { name: 'app', id: 1, password: new Uint8Array(52), passwordId: 1, roles: [] }

function hashOf(id: number): Uint8Array {
  const hash = Buffer.alloc(32)
  hash.writeUInt32BE(id)
  return hash
}

function endToken(table: AuthTable, id: number): void {
  const token = { name: 'token', id, user: 'app', hash: hashOf(id), expiresAt: 1, endsWithPassword: false }
  table.setToken(token)
  table.deleteToken(token)
}

function tableOf(roles: readonly string[]): AuthTable {
  const table = new AuthTable()
  table.setUser({ ...user, roles })
  table.changed()
  return table
}

t.test('a restart keeps the ended logins', async t => {
  const [table, loaded] = [tableOf([]), new AuthTable()]
  endToken(table, 2)
  table.endPassword(user)
  loadAuthTable(loaded, unpack(pack(packAuthTable(table))))
  const logins = [hashOf(2), 'app', hashOf(3), 'other']
  t.strictSame(
    logins.map(login => loaded.hasLimited(login)),
    [true, true, false, false]
  )
})

t.test('the row keeps its bytes unless a login of a limited user ends while users are disabled', async t => {
  t.equal(packAuthTable(new AuthTable()), null)
  const [ofRoot, enabled, withoutPassword] = [tableOf(['root']), tableOf([]), tableOf([])]
  enabled.enabled = true
  for (const table of [ofRoot, enabled]) {
    endToken(table, 2)
    table.endPassword(user)
  }
  withoutPassword.endPassword({ ...user, password: null })
  for (const table of [ofRoot, enabled, withoutPassword]) t.strictSame((packAuthTable(table) as unknown[]).slice(5), [])
})

t.test('the table keeps the latest 10,000 ended logins', async t => {
  const table = tableOf([])
  for (let id = 2; id <= 10_002; id++) endToken(table, id)
  t.strictSame([table.ended.size, table.hasLimited(hashOf(2)), table.hasLimited(hashOf(3))], [10_000, false, true])
})
