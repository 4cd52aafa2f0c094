// Appends single writes to the log of a stopped sole voter, as if a client had made ten a second. That takes seconds,
// where the calls would take days. The next start applies them.
import { join } from 'node:path'
import { readU64, writeU64 } from '../../../lib/base/bytes.ts'
import { writeBlocks } from '../../../lib/offline/rewrite-log.ts'
import { cutBlock, readBlock } from '../../../lib/protocol/block.ts'
import { packCommand } from '../../../lib/protocol/kv/commands.ts'
import { pack } from '../../../lib/protocol/msgpack.ts'
import {
  blockHeaderBytes,
  commandHeaderBytes,
  recordKind,
  recordOffset,
  sessionIdBytes,
  writeCommandHeader
} from '../../../lib/protocol/record.ts'
import { type Block, endOfBlock } from '../../../lib/raft/types.ts'
import { withLogDatabase } from '../../../lib/storage/leveldb/create-database.ts'
import { blockBound, blocksEnd } from '../../../lib/storage/log/block-index.ts'
import type { StoreSize } from '../../runner/settings.ts'
import { numberedKey } from '../../systems/loads/load.ts'

const intervalMs = 100
const blocksPerBatch = 10_000

/** The writes go to the keys in turn. */
export function appendWrites(dataDir: string, { keys, valueBytes }: StoreSize, writes: number): Promise<void> {
  return withLogDatabase(join(dataDir, 'log'), async level => {
    const [bytes] = await level.values({ gte: blockBound(0), lt: blocksEnd(), reverse: true, limit: 1 }).all()
    let last = readBlock(bytes!)!
    const begunAt = readU64(last.bytes, blockHeaderBytes + recordOffset.time)
    const session = new Uint8Array(sessionIdBytes).fill(1)
    writeU64(session, 0, begunAt)
    const value = new Uint8Array(valueBytes).fill(0x78)
    let blocks: Block[] = []
    for (let serial = 1; serial <= writes; serial++) {
      const key = Buffer.from(numberedKey(serial % keys))
      const proposal = pack(
        [packCommand({ op: 'put', key, value, ifRevision: null, previous: false })],
        commandHeaderBytes
      )
      proposal.fill(0, 0, commandHeaderBytes)
      writeCommandHeader(proposal, recordKind.command, { session, count: 1, serial, floor: serial - 1, notAfter: 0 }, 0)
      last = cutBlock(0, last.term, endOfBlock(last), begunAt + serial * intervalMs, [proposal])
      if (blocks.push(last) < blocksPerBatch && serial < writes) continue
      await writeBlocks(level, blocks)
      blocks = []
    }
  })
}
