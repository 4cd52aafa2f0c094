// Messages of gRPC in a stream of bytes: they arrive whole however the stream is cut, and whenever they are taken.
import fc from 'fast-check'
import { t } from 'tap'
import { FrameReader, frameOf, grpcPrefixBytes } from '../../lib/etcd/wire/grpc-frames.ts'
import { bytes, ProtobufMessage } from '../../lib/etcd/wire/protobuf.ts'

const message = new ProtobufMessage(() => ({ content: bytes(1) }))

t.test('messages are the same in chunks of any size, taken early or late', async () => {
  const contents = fc.array(fc.uint8Array({ maxLength: 60 }), { maxLength: 12 })
  const steps = fc.array(fc.record({ length: fc.nat(50), takes: fc.nat(3) }), { maxLength: 40, size: 'max' })
  fc.assert(
    fc.property(contents, steps, (sent, cuts) => {
      const stream = Buffer.concat(sent.map(content => frameOf(message, { content })))
      const reader = new FrameReader()
      const taken: Uint8Array[] = []
      const take = (count: number): void => {
        for (let next = reader.next(); next !== null; next = --count > 0 ? reader.next() : null) taken.push(next)
      }
      let at = 0
      for (const { length, takes } of cuts) {
        reader.add(stream.subarray(at, at + length))
        at += length
        if (takes > 0) take(takes)
      }
      reader.add(stream.subarray(at))
      take(Number.POSITIVE_INFINITY)
      const got = taken.map(each => message.decode(each).content)
      return got.length === sent.length && got.every((content, each) => Buffer.compare(content, sent[each]!) === 0)
    })
  )
})

t.test('a message that is too large or compressed is refused by its prefix', async t => {
  const reader = new FrameReader(grpcPrefixBytes + 100)
  reader.add(Buffer.of(0, 0, 0, 0, 101))
  t.throws(() => reader.next(), { message: 'etcdserver: request is too large' })
  reader.clear()
  reader.add(Buffer.of(1, 0, 0, 0, 1))
  t.throws(() => reader.next(), { message: /compressed messages/ })
})
