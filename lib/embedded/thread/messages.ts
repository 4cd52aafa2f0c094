// What the thread of an application and the thread of its node send each other. Each message is copied.
import type { MessagePort } from 'node:worker_threads'
import type { NodeLog } from '../../node/run/log.ts'
import type { NodeStatus, Readiness } from '../../node/status.ts'
import type { ServerOptions } from '../../options/options.ts'
import type { NodeId } from '../../raft/types.ts'
import type { DialFacts } from '../../server/server.ts'
import type { FetchCall } from './port-fetch.ts'
import type { ProcessSettings } from './process-settings.ts'
import type { SentError } from './sent-error.ts'

/** A number in memory that both threads share. One thread can read it while the event loop of the other is blocked. */
export type SharedCounter = Int32Array

export function createSharedCounter(): SharedCounter {
  return new Int32Array(new SharedArrayBuffer(Int32Array.BYTES_PER_ELEMENT))
}

/** What the thread of a node starts with. */
export interface NodeWorkerData {
  /**
   * The version of stretto in the application. The thread compares it with its own, because a bundled application loads
   * the thread from the installed package, which may be another version.
   */
  readonly version: string
  readonly options: ServerOptions
  /** The levels that the application's log has methods for. Lines of other levels are not sent. */
  readonly logLevels: readonly (keyof NodeLog)[]
  /** The number of log lines that the application has not received yet. */
  readonly unreadLines: SharedCounter
  /** Carries the answers to `status`, so that the application can take them without its event loop. */
  readonly statusPort: MessagePort
  /** The number of answers sent on `statusPort`. The application blocks until it rises. */
  readonly statusAnswers: SharedCounter
  /** Becomes 1 when the thread has stopped working after the message `halt`, so that the process can exit safely. */
  readonly halted: SharedCounter
  /** The DNS look-ups that run in either thread. */
  readonly runningLookups: Uint32Array
  readonly settings: ProcessSettings
  /** Requests to the bucket go through the `fetch` of the application. */
  readonly borrowsFetch: boolean
}

export type ToNode =
  | { readonly kind: 'start' | 'status' | 'readiness' | 'stop' | 'halt' }
  | { readonly kind: 'connect'; readonly port: MessagePort; readonly unreadBytes: SharedCounter }

/** What a node reports without being asked. */
export type NodeNotice =
  | { readonly kind: 'leader'; readonly id: NodeId | null }
  | { readonly kind: 'ended'; readonly error: SentError }
  | { readonly kind: 'entering'; readonly clusterId: string }
  | { readonly kind: 'dial-facts'; readonly facts: DialFacts }

export interface LogLine {
  readonly kind: 'log'
  readonly level: keyof NodeLog
  readonly facts: object
  /** The property `err` of the facts. It is sent separately, because copying would lose its class and code. */
  readonly error: SentError | null
  readonly text: string
}

/** The node has been created (`load`), started or stopped, or that step has failed. */
export interface StepResult {
  readonly kind: 'result'
  readonly step: 'load' | 'start' | 'stop'
  readonly error: SentError | null
  readonly address: string
  readonly otherAddresses: readonly string[]
  readonly status: NodeStatus
}

interface ReadinessAnswer {
  readonly kind: 'readiness'
  readonly readiness: Readiness
}

export type ToApplication = NodeNotice | LogLine | StepResult | FetchCall | ReadinessAnswer
