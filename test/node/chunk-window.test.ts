// The window of a snapshot covers the round trip, and builds no long queue on a slow link.
import { t } from 'tap'
import { ChunkWindow } from '../../lib/node/replication/chunk-window.ts'

const chunksPerMebibyte = 16

/** Sends 64 MiB over a link. */
function transfer(roundTripMs: number, mebibytesPerSecond: number, window = new ChunkWindow()) {
  const chunkMs = 1_000 / mebibytesPerSecond / chunksPerMebibyte
  const sent: { readonly at: number; readonly answeredAt: number; readonly inFlight: number }[] = []
  let [now, freeAt, queueMs] = [0, 0, 0]
  for (let answered = 0; answered < 64 * chunksPerMebibyte; answered++) {
    while (window.hasRoom(sent.length)) {
      freeAt = Math.max(freeAt, now) + chunkMs
      queueMs = Math.max(queueMs, freeAt - now)
      sent.push({ at: now, answeredAt: freeAt + roundTripMs, inFlight: sent.length + 1 })
    }
    const { at, answeredAt, inFlight } = sent.shift()!
    now = answeredAt
    window.onAnswered(now - at, inFlight)
  }
  return { window, rate: 64_000 / now, queueMs, chunkMs }
}

t.test('a transfer reaches its bandwidth or 10 MiB/s, and a heartbeat waits for four chunks or 450 ms', async t => {
  for (const roundTripMs of [1, 20, 150, 300]) {
    for (const bandwidth of [0.2, 1, 5, 100]) {
      const { rate, queueMs, chunkMs } = transfer(roundTripMs, bandwidth)
      t.ok(rate >= Math.min(10, 0.9 * bandwidth), `${rate} of ${bandwidth} MiB/s at ${roundTripMs} ms`)
      t.ok(queueMs <= Math.max(4 * chunkMs, 450), `a queue of ${queueMs} ms with ${bandwidth} MiB/s`)
    }
  }
})

t.test('a transfer regains its rate after the round trip has changed', async t => {
  const { window } = transfer(1, 100)
  for (const roundTripMs of [150, 20, 300]) {
    const { rate } = transfer(roundTripMs, 100, window)
    t.ok(rate >= 0.7 * transfer(roundTripMs, 100).rate, `${rate} MiB/s at ${roundTripMs} ms`)
  }
})

t.test('probes cost a slow link less than a hundredth of its rate', async t => {
  const { rate } = transfer(300, 0.2)
  t.ok(rate >= 0.198, `${rate} MiB/s`)
})

t.test('after a refusal the window is half of what was refused, and recovers slowly', async t => {
  const { window } = transfer(150, 100)
  t.equal(window.size, 60)
  for (const inFlight of [10, 11, 30]) window.onRefused(inFlight)
  t.equal(window.size, 5)
  for (let answers = 0; answers < 64; answers++) window.onAnswered(150, 5)
  t.equal(window.size, 7)
})
