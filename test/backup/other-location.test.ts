// A node whose `--backup-to` differs from its leader's may move the backup on purpose, or may have a typing error.
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { t } from 'tap'
import { startStore } from '../../lib/embedded/embed.ts'
import { silentLog } from '../../lib/node/run/log.ts'
import { freeBasePort } from '../helpers/cluster/free-base-port.ts'
import { until } from '../helpers/time/awaited.ts'

void t.test('only a node with another location than its leader warns of it', async t => {
  const directory = t.testdir({ shop: {}, shpo: {} })
  let port = await freeBasePort()
  const warned: string[] = []
  const start = (id: string, location: string, leader?: string) =>
    startStore({
      id,
      dataDir: join(directory, id),
      listen: `127.0.0.1:${port++}`,
      ephemeral: true,
      timeout: '1m',
      backupTo: pathToFileURL(join(directory, location)).href,
      ...(leader !== undefined && { join: [leader] }),
      log: {
        ...silentLog,
        warn: (_: unknown, line: string) => void (line.includes('another --backup-to') && warned.push(id))
      }
    })
  const first = await start('first', 'shop')
  await first.db.put('key', 'value')
  const right = await start('right', 'shop', first.address)
  await right.db.get('key')
  const wrong = await start('wrong', 'shpo', first.address)
  await until('a node warns', () => warned.length > 0)
  t.same(warned, ['wrong'])
  for (const store of [wrong, right, first]) await store.stop()
})
