// Takes LevelDB in the directory of its argument through creation, recovery, flushes, compactions and closing.
import { createDatabase } from '../../../lib/storage/leveldb/create-database.ts'

const writeBufferBytes = 65_536

for (let run = 0; run < 3; run++) {
  const level = createDatabase(process.argv[2]!, writeBufferBytes)
  for (let at = 0; at < 60; at++) {
    await level.put(Buffer.from(`key ${at % 25}`), Buffer.alloc(4_000, at), { sync: at % 3 > 0 })
    if (at === 30) await level.compactRange(Buffer.from('a'), Buffer.from('z'))
  }
  await level.close()
}
