// The ways in which callers reach a node, behind one interface, and a plain queue to compare them with.
import { EventEmitter } from 'node:events'
import type { IncomingMessage, ServerResponse } from 'node:http'
import { StrettoError } from '../../../../lib/base/errors/errors.ts'
import { Patience } from '../../../../lib/base/patience.ts'
import { MachineClient } from '../../../../lib/client/machine-client.ts'
import { timeoutMsDefault } from '../../../../lib/etcd/default-timeout.ts'
import { RangeAdmission } from '../../../../lib/etcd/store/range-admission.ts'
import { defineMachine, machineClient } from '../../../../lib/machine/machine.ts'
import { MachineRelease } from '../../../../lib/machine/run/release.ts'
import { observeOutcome } from '../../../../lib/server/http/call-outcomes.ts'
import { concurrently } from './load.ts'
import type { Testbed } from './testbed.ts'
import { type MachineKind, startWorkingMachine } from './working-machine.ts'

export interface Entrance {
  /** Makes a call that takes `ms` of the node's time. The signal aborts when its caller leaves. */
  send(ms: number, signal: AbortSignal, timeoutMs: number): Promise<unknown>
  /** The node stands still. */
  pause(ms: number): void
}

type Route = 'command' | 'query'
export type OpenEntrance = (testbed: Testbed) => Promise<Entrance>

export const gaveUp = new StrettoError('TIMED_OUT', 'the caller has given up')

/** Makes one call, whose caller gives up after `timeoutMs`, or when `leaves` resolves. */
export async function attempt(
  testbed: Testbed,
  entrance: Entrance,
  ms: number,
  timeoutMs: number,
  leaves?: Promise<unknown>
): Promise<void> {
  const caller = new AbortController()
  const left = Promise.race([testbed.sleep(timeoutMs), ...(leaves ? [leaves] : [])]).then(() => Promise.reject(gaveUp))
  await Promise.race([entrance.send(ms, caller.signal, timeoutMs), left]).finally(() => caller.abort(gaveUp))
}

/** Runs all calls in their order, also those of callers who have left, and refuses none. */
export const plainQueue: OpenEntrance = async testbed => {
  let freeAt = 0
  const occupy = (ms: number): number => (freeAt = Math.max(freeAt, testbed.now) + ms)
  return { send: ms => testbed.sleep(occupy(ms) - testbed.now), pause: occupy }
}

/** The clients of this package, which state their timeouts. */
export function clients(kind: MachineKind, route: Route, count: number): OpenEntrance {
  return async testbed => {
    const connect = await startWorkingMachine(testbed, kind)
    const sends = await concurrently(count, async () => (await connect('A'))[route])
    let calls = 0
    return {
      send: (ms, _signal, timeoutMs) => sends[calls++ % count]!(ms, timeoutMs),
      pause: ms => testbed.cpu.spend(ms, testbed.leader.processRun!)
    }
  }
}

/** The client behind HTTP, and its limit on the wait. A proxy can hide from the node that a caller has left. */
export function http(route: Route, { isBehindProxy = false } = {}): OpenEntrance {
  return async testbed => {
    const spend = (_context: unknown, ms: number): void => testbed.cpu.spend(ms)
    const machine = defineMachine({ state: {}, commands: { work: spend }, queries: { work: spend } })
    await testbed.start(new MachineRelease(machine))
    const clock = { now: () => testbed.now }
    const queueLimit = { query: new Patience(clock), call: new Patience(clock) }
    const shared = { isShared: true, queueLimit }
    const channel = testbed.createClient('A', ({ parts }, to) => new MachineClient({ ...parts, ...shared }, to, {}))
    await channel.ready()
    const path = route === 'command' ? 'call' : 'query'
    const { work } = machineClient<typeof machine>(channel)[path]
    const request = { method: 'POST', complete: true } as IncomingMessage
    return {
      async send(ms, signal) {
        const response = Object.assign(new EventEmitter(), { headersSent: false, statusCode: 503 })
        observeOutcome(request, response as unknown as ServerResponse, `/v1/${path}/work`, queueLimit, clock)
        const close = (): void => void (response.emit('close'), response.removeAllListeners())
        if (!isBehindProxy) signal.addEventListener('abort', close)
        await work(ms)
          .then(() => (response.statusCode = 200))
          .finally(() => ((response.headersSent = true), close()))
      },
      pause: ms => testbed.cpu.spend(ms, testbed.leader.processRun!)
    }
  }
}

const keysPerMs = 100
const pageMs = 5
/** To test whether a range is short reads no values. */
const testedKeysPerMs = 3 * keysPerMs

/** The admission of etcd's ranges, in front of a model of the store that reads their pages in rotation. */
export const etcdRanges: OpenEntrance = async testbed => {
  const begunAt = testbed.now
  let [freeAt, busyMs] = [0, 0]
  const compute = (ms: number): Promise<void> => {
    busyMs += ms
    freeAt = Math.max(freeAt, testbed.now) + ms
    return testbed.sleep(freeAt - testbed.now)
  }
  const admission = new RangeAdmission({
    now: () => testbed.now,
    idleMs: () => Math.max(freeAt, testbed.now) - begunAt - busyMs,
    after(ms, wake) {
      let isCancelled = false
      void testbed.sleep(ms).then(() => isCancelled || wake())
      return () => (isCancelled = true)
    }
  })
  return {
    send: (ms, signal) =>
      admission.run(
        { timeout: timeoutMsDefault, signal },
        async ({ timeout }, progress) => {
          for (let leftMs = ms; leftMs > 0; leftMs -= pageMs) {
            signal.throwIfAborted()
            // As in the store, each page has the whole timeout.
            const until = testbed.now + timeout
            await compute(Math.min(leftMs, pageMs))
            if (testbed.now >= until) throw new StrettoError('TIMED_OUT', 'the range has timed out')
            progress.keys += Math.min(leftMs, pageMs) * keysPerMs
          }
        },
        async keysMax => {
          await compute(Math.min(keysMax, ms * keysPerMs) / testedKeysPerMs)
          return ms * keysPerMs <= keysMax
        }
      ),
    pause: ms => void compute(ms)
  }
}
