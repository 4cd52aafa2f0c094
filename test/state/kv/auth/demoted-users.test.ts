// Which certificates are limited while users are disabled, also after a restart.
import { t } from 'tap'
import { pack, unpack } from '../../../../lib/protocol/msgpack.ts'
import { loadAuthTable, packAuthTable } from '../../../../lib/state/kv/auth/auth-row.ts'
import { AuthTable, type User } from '../../../../lib/state/kv/auth/auth-table.ts'

function addUser(table: AuthTable, id: number, roles: readonly string[]): User {
  const user = { name: `user-${id}`, id, password: null, passwordId: 0, roles }
  table.setUser(user)
  return user
}

const histories: Record<string, [isLimited: boolean, (table: AuthTable) => unknown]> = {
  'has not had a role yet': [false, table => addUser(table, 7, [])],
  'was deleted before its first role': [false, table => table.deleteUser(addUser(table, 7, []))],
  'has a role': [true, table => addUser(table, 7, ['reader'])],
  'has lost its role': [true, table => table.revokeRole(addUser(table, 7, ['reader']), 'reader')],
  'had a role that was deleted': [true, table => (addUser(table, 7, ['reader']), table.deleteRole('reader'))],
  'was deleted with its role': [true, table => table.deleteUser(addUser(table, 7, ['reader']))]
}

for (const [name, [isLimited, change]] of Object.entries(histories)) {
  t.test(`the certificate of a user that ${name}`, async t => {
    const [table, loaded] = [new AuthTable(), new AuthTable()]
    table.setRole({ name: 'reader', permissions: [] })
    change(table)
    table.changed()
    loadAuthTable(loaded, unpack(pack(packAuthTable(table))))
    for (const each of [table, loaded]) {
      t.equal(each.restricts({ user: 7, credential: 0 }), isLimited)
      t.equal(each.restricts({ user: 0, credential: 0 }), false, 'the node itself')
    }
  })
}

t.test('the table keeps the names of the latest 10,000 demotions', async t => {
  const table = new AuthTable()
  const first = addUser(table, 1, ['a', 'b'])
  table.revokeRole(first, 'a')
  for (let id = 2; id <= 10_000; id++) table.deleteUser(addUser(table, id, ['a']))
  table.deleteUser(first)
  table.deleteUser(addUser(table, 10_001, ['a']))
  t.strictSame([table.demoted.size, table.demoted.has('user-1'), table.demoted.has('user-2')], [10_000, true, false])
})
