// What an administrator can ask of any defined machine, without its definition. Commands and the console use it.
import { callKind } from './calls.ts'
import { type MachineChannel, sendCommand, sendQuery } from './client.ts'
import type { RowKey } from './definition.ts'

/** A task is a timer or an effect that waits. */
export type TaskKind = 'timer' | 'effect'

export interface StateName {
  readonly kind: 'table' | TaskKind
  readonly name: string
  /** False if only stored data has this name, and the release on the answering node does not. */
  readonly isDeclared: boolean
  /** The earliest date at which one of its tasks is or was due; null if there is none. */
  readonly earliestDue: Date | null
  readonly hasFailingTasks: boolean
}

export interface MachineOverview {
  readonly commands: readonly string[]
  readonly queries: readonly string[]
  readonly names: readonly StateName[]
  /** The answering node was started with `pauseTasks`. */
  readonly pausesTasks: boolean
}

export interface ListingRequest {
  readonly name: string
  /** The `cursor` of the previous page. */
  readonly after?: string | undefined
  /** At most 1,000. The default is 100, and a page of large values has fewer. */
  readonly limit?: number | undefined
}

export interface ListingPage<Item> {
  readonly items: readonly Item[]
  /** Null on the last page. */
  readonly cursor: string | null
}

export interface ListedTask {
  /** The key of a timer, or the id of an effect. */
  readonly key: RowKey
  readonly due: Date
  readonly nextAttempt: Date
  readonly failures: number
  readonly lastError: string | null
  /** The data of an effect. */
  readonly data: unknown
}

export interface AdministrationQueries {
  overview(): MachineOverview
  rows(request: ListingRequest & { readonly prefix?: RowKey | undefined }): ListingPage<{ key: RowKey; value: unknown }>
  /** Lists tasks in the order of their next attempts, or only the failing ones, the oldest first. */
  tasks(request: ListingRequest & { readonly kind: TaskKind; readonly failing?: boolean }): ListingPage<ListedTask>
}

export interface TaskCancellation {
  readonly kind: TaskKind
  readonly name: string
  readonly keys: readonly RowKey[]
}

export function inspectMachine<Name extends keyof AdministrationQueries>(
  channel: MachineChannel,
  name: Name,
  ...[input]: Parameters<AdministrationQueries[Name]>
): Promise<ReturnType<AdministrationQueries[Name]>> {
  return sendQuery(channel, { kind: callKind.administration, name, input }) as Promise<never>
}

/** Returns how many of the tasks were waiting. An attempt that has begun is not interrupted. */
export function cancelTasks(channel: MachineChannel, input: TaskCancellation): Promise<number> {
  return sendCommand(channel, { kind: callKind.administration, name: 'cancel', input }) as Promise<number>
}
