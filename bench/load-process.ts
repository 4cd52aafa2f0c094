// Controls a load generator process, with one request at a time.
import { type ChildProcess, spawn } from 'node:child_process'
import { launcherFile } from '../bin/launcher.ts'
import { assert } from '../lib/base/assert.ts'
import type { FailoverGap } from './failover-probe.ts'
import type { LoadJob, LoadResult } from './load.ts'
import { killAll } from './processes.ts'
import type { WatcherResult } from './watchers.ts'
import type { StoreSize } from './workloads.ts'

/** Requests to the load generator. */
export type LoadRequest =
  | { readonly kind: 'fill'; readonly endpoints: readonly string[]; readonly store: StoreSize }
  | { readonly kind: 'run'; readonly endpoints: readonly string[]; readonly connections: number; readonly job: LoadJob }
  /** Starts watchers, which run until the process ends. */
  | {
      readonly kind: 'watch'
      readonly endpoints: readonly string[]
      readonly connections: number
      readonly watchers: number
      readonly latest: boolean
    }
  /** Asks what the watchers have received so far. */
  | { readonly kind: 'watch-result' }
  /** Starts callers that write continuously. */
  | {
      readonly kind: 'probe'
      readonly endpoints: readonly string[]
      readonly connections: number
      readonly callers: number
      readonly store: StoreSize
    }
  /** Asks for the longest gap of these callers since the last request. */
  | { readonly kind: 'gap' }
  | { readonly kind: 'stop-probe' }

/** Responses of the load generator. */
export type LoadReply =
  | { readonly kind: 'done' }
  /** The measured time begins or ends. */
  | { readonly kind: 'phase'; readonly at: 'begin' | 'end' }
  | { readonly kind: 'result'; readonly result: LoadResult }
  | { readonly kind: 'watch-result'; readonly result: WatcherResult }
  | { readonly kind: 'gap'; readonly gap: FailoverGap }
  | { readonly kind: 'failed'; readonly text: string }

export class LoadProcess {
  /** All keys and locks of the load begin with this. It is empty for a cluster that ends with the benchmark. */
  readonly prefix: string
  readonly #child: ChildProcess
  #isBusy = false

  constructor(prefix = '') {
    this.prefix = prefix
    this.#child = spawn(process.execPath, [launcherFile, 'bench-load', prefix], {
      stdio: ['ignore', 'ignore', 'inherit', 'ipc']
    })
  }

  /** Sends a request. Only one may be pending, because responses carry no id. */
  ask<Kind extends LoadReply['kind']>(
    request: LoadRequest,
    kind: Kind,
    onPhase: (at: 'begin' | 'end') => void = () => {}
  ): Promise<Extract<LoadReply, { kind: Kind }>> {
    assert(!this.#isBusy, 'only one request to the load generator is pending')
    this.#isBusy = true
    return new Promise((resolve, reject) => {
      const finish = () => {
        this.#isBusy = false
        this.#child.off('message', receive)
        this.#child.off('close', fail)
      }
      const fail = () => {
        finish()
        reject(new Error('the load generator has ended'))
      }
      const receive = (message: unknown) => {
        const reply = message as LoadReply // oxlint-disable-line typescript/no-unsafe-type-assertion -- from our own process
        if (reply.kind === 'phase') return onPhase(reply.at)
        finish()
        if (reply.kind === 'failed') reject(new Error(reply.text))
        else if (isOfKind(reply, kind)) resolve(reply)
        else reject(new Error(`the load generator answered ${reply.kind}`))
      }
      this.#child.on('message', receive)
      this.#child.once('close', fail)
      this.#child.send(request, error => error && fail())
    })
  }

  /** With a prefix, the process first completes its pending writes, which could otherwise follow their removal. */
  close(): Promise<void> {
    return killAll([this.#child], this.prefix === '' ? 'SIGKILL' : 'SIGTERM')
  }
}

function isOfKind<Kind extends LoadReply['kind']>(
  reply: LoadReply,
  kind: Kind
): reply is Extract<LoadReply, { kind: Kind }> {
  return reply.kind === kind
}
