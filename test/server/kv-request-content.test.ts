// What the audit log learns about the commands of the key-value store.
import { t } from 'tap'
import { clientFrameKind } from '../../lib/protocol/client.ts'
import { commandOp } from '../../lib/protocol/kv/commands.ts'
import { type MsgpackValue, pack } from '../../lib/protocol/msgpack.ts'
import { commandHeaderBytes, sessionIdBytes, writeCommandHeader } from '../../lib/protocol/record.ts'
import { describeKvRequest } from '../../lib/server/kv-request-content.ts'

function contentOf(...commands: MsgpackValue[]) {
  const frame = pack(commands, commandHeaderBytes)
  const header = { session: new Uint8Array(sessionIdBytes), count: commands.length, serial: 1, floor: 0, notAfter: 0 }
  writeCommandHeader(frame, clientFrameKind.command, header, 0)
  return describeKvRequest(frame)
}

t.test('ordinary writes are audited only on request, even beside a denied one', async t => {
  const content = contentOf(...['own/1', 'other/1'].map(key => [commandOp.put, Buffer.from(key), Buffer.from('')]))
  const results = [null, { status: 7, revision: 1, answer: pack(['not permitted']) }]
  const denied = { action: 'put', target: 'other/', status: 7 }
  t.same(content.auditedCommands(results, false), [denied])
  t.same(content.auditedCommands(results, true), [{ action: 'put', target: 'own/', status: 0 }, denied])
})

t.test('a forwarded command that only a newer leader knows is audited as unknown', async t => {
  t.same(contentOf([127]).auditedCommands([], true), [{ action: 'unknown', target: '', status: 0 }])
})
