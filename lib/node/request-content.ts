// What the audit log, the slow log, the metrics and the hot keys can learn about the content of a request.
//
// Only a state machine knows the format of its commands, queries and answers. So those observers never get the bytes of
// a request. They get this description, from a machine that offers one. The machine of an application offers none.
import type { CommandResult } from '../protocol/command-result.ts'

/** One command as the audit log reports it. */
export interface AuditedCommand {
  readonly action: string
  /** The user, role or token concerned, or the prefix of the key. */
  readonly target: string
  /** The number of the error with which the machine has refused the command; 0 if it was executed. */
  readonly status: number
}

export type KeyVisitor = (use: 'read' | 'write', key: Uint8Array) => void

/** Describes a request that has not been validated. No member throws for a malformed one. */
export interface RequestContent {
  /** The number of the first command or query. */
  readonly firstOperation: number
  /** The number of commands or queries. */
  readonly count: number
  /** The first key that the request names; null if it names none. */
  firstKey(): Uint8Array | null
  /** Visits the single keys that the request reads or writes. */
  forEachKey(visit: KeyVisitor): void
  /**
   * Returns the administrative and the denied commands, or with `includesWrites` all commands.
   * @param results - One for each command; empty if all were executed and returned nothing.
   */
  auditedCommands(results: readonly (CommandResult | null)[], includesWrites: boolean): readonly AuditedCommand[]
}

/** Describes the frame of a command, a read or a scan. */
export type DescribeRequest = (frame: Uint8Array) => RequestContent
