// The daily check of the state: which errors count as corruption.
import { t } from 'tap'
import { StrettoError } from '../../../lib/base/errors/errors.ts'
import { Counters } from '../../../lib/node/counters.ts'
import type { Node } from '../../../lib/node/node.ts'
import { Scrubber, type ScrubberParts } from '../../../lib/node/run/scrubber.ts'
import { type Block } from '../../../lib/raft/types.ts'
import type { Log } from '../../../lib/storage/log/log.ts'
import { scrub } from '../../../lib/storage/log/scrub.ts'
import { HandMachine, quickLimits } from '../../helpers/node/fake-node-parts.ts'
import { VirtualTime } from '../../helpers/time/virtual-time.ts'

t.test('a state that cannot be read is reported as corrupt only if data are lost', async t => {
  const time = new VirtualTime()
  const machine = new HandMachine()
  const counters = new Counters()
  const reported: string[] = []
  const node: Partial<Node> = {
    limits: { ...quickLimits, scrubAfterMs: 1000, scrubEveryMs: 1000 },
    counters,
    reportStateCorruption: ({ message }) => reported.push(message) < 0
  }
  const emptyLog = { base: { index: 0 }, tail: { index: 0 }, unverified: 0 } as Log & ScrubberParts['log']
  const warnings: string[] = []
  const warn = (line: string): void => void warnings.push(line)
  const scrubber = new Scrubber({
    env: time.env('n1'),
    node: node as Node,
    log: emptyLog,
    machine: machine.replicated,
    warn
  })
  scrubber.start()
  const failWith = (error: StrettoError): void => {
    t.ok(time.until(() => machine.snapshots.length > 0))
    machine.snapshots.shift()!(error, null)
  }
  for (const code of ['EMFILE', 'EIO']) {
    failWith(new StrettoError('UNAVAILABLE', code, { cause: Object.assign(new Error(code), { code }) }))
  }
  failWith(new StrettoError('CORRUPT', 'a corrupt block'))
  scrubber.stop()
  t.same(reported, ['EIO', 'a corrupt block'])
  t.same(warnings, reported)
  t.equal(counters.damagesFound, 2)
})

t.test('a block of the log that cannot be read for lack of descriptors is read again', async t => {
  const time = new VirtualTime()
  const env = time.env('n1')
  const log = { base: { index: 0 }, tail: { index: 1 } } as Log
  let reads = 0
  log.readFromDisk = (_from, _bytesMax, done) => {
    if (++reads < 50) done(new Error('IO error: 000005.ldb: Too many open files'), null)
    else done(null, [{ first: 1, count: 1, bytes: new Uint8Array(1) } as Block])
  }
  const reports: unknown[] = []
  scrub(log, { from: 1, upTo: 1 }, env, corruption => reports.push(corruption))
  time.until(() => reports.length > 0, 100_000)
  t.strictSame([reports, reads], [[null], 50])
})
