// How many backups a node serves at the same time, and for how long.
import { t } from 'tap'
import type { OpenBackup } from '../../lib/backup/full/create-backup.ts'
import { OpenBackups } from '../../lib/backup/full/open-backups.ts'
import { AccountChecker } from '../../lib/sim/checks/accounts.ts'
import { VirtualTime } from '../helpers/time/virtual-time.ts'

function createBackups() {
  const time = new VirtualTime()
  const accounts = new AccountChecker()
  const backups = new OpenBackups({ ...time.env('n1'), audit: accounts.auditOf({ name: 'n1' }) })
  let closed = 0
  const begin = async (): Promise<OpenBackup> => ({
    size: 2,
    pieces: async function* () {
      yield Uint8Array.of(1)
      yield Uint8Array.of(2)
    },
    close: () => closed++
  })
  return { time, accounts, open: () => backups.open(begin), backups, closed: () => closed }
}

t.test('two backups can be read at the same time', async t => {
  const { open, backups, closed } = createBackups()
  const [first] = [await open(), await open()]
  await t.rejects(open(), { code: 'OVERLOADED', message: /already serves its maximum number of backups/ })
  const bytes = []
  for await (const piece of first.pieces()) bytes.push(...piece)
  t.same(bytes, [1, 2])
  first.close()
  first.close()
  t.equal(closed(), 1)
  await t.rejects(
    backups.open(() => Promise.reject(new Error('no state'))),
    { message: 'no state' }
  )
  await open()
  await t.rejects(open(), { code: 'OVERLOADED' })
})

t.test('a backup ends when nobody has read from it for a minute', async t => {
  const { time, accounts, open, closed } = createBackups()
  const pieces = (await open()).pieces()
  await pieces.next()
  time.run(59_000)
  t.equal(closed(), 0)
  await pieces.next()
  time.run(59_000)
  t.equal(closed(), 0)
  time.run(2_000)
  t.equal(closed(), 1)
  await t.rejects(pieces.next(), { code: 'TIMED_OUT' })
  await t.resolves(accounts.checkSettled(ms => time.run(ms)))
})
