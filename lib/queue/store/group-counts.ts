// Counts the jobs of groups. No key holds these numbers, because every job would have to write it.

import type { CallOptions } from '../../client/options.ts'
import { decodeTerms, type GroupSettings, type JobCounts, type JobState } from '../format/job-record.ts'
import { limitsKey, schedulesGroup } from '../format/queue-keys.ts'
import { findGroupTraces } from './group-traces.ts'
import { groupOf, type JobScope, jobStates, positionsOf, readPauseState } from './job-listing.ts'

/** The numbers `waiting`, `delayed`, `active` and `dead` of a group, and what `pause` and `setLimits` have stored. */
export interface GroupStats extends JobCounts {
  /** The name of the group. */
  readonly name: string
  /** Whether `pause` of the group is in effect. */
  readonly paused: boolean
  /** The limits from `setLimits`, with `per` in milliseconds. Those that the jobs carry are not shown. */
  readonly limits: { readonly concurrency?: number; readonly rate?: { readonly max: number; readonly per: number } }
}

const noJobs = { waiting: 0, delayed: 0, active: 0, dead: 0 }

/**
 * Counts one group, or all whose names are in any key, at one revision. The longest backlog comes first.
 * @internal
 */
export async function countGroups(scope: JobScope, options: CallOptions): Promise<GroupStats[]> {
  const { jobs, group } = scope
  const { snapshot } = await readPauseState(jobs, options)
  const counts = new Map<string, Record<JobState, number>>(group === undefined ? [] : [[group, { ...noJobs }]])
  const countsOf = (name: string): Record<JobState, number> =>
    counts.get(name) ?? counts.set(name, { ...noJobs }).get(name)!
  const now = jobs.now()
  for (const state of jobStates) {
    for await (const page of positionsOf(scope, state, snapshot, { now, isGrouped: true })) {
      const names = await Promise.all(page.map(async position => group ?? (await groupOf(jobs, position, snapshot))))
      for (const name of names) if (name !== undefined && name !== schedulesGroup) countsOf(name)[state]++
    }
  }
  const settings = new Map<string, GroupSettings>()
  const keys = group === undefined ? { prefix: limitsKey('') } : { from: limitsKey(group), to: `${limitsKey(group)}\0` }
  for await (const { key, value } of jobs.store.range({ ...keys, ...snapshot }))
    settings.set(key.slice(limitsKey('').length), decodeTerms(value))
  const traced = group === undefined ? (await findGroupTraces(scope, snapshot)).keys() : []
  const names = [...new Set([...counts.keys(), ...traced, ...settings.keys()])].toSorted()
  const all = names.map(name => statsOf(name, countsOf(name), settings.get(name) ?? {}))
  return all.toSorted((a, b) => b.waiting + b.delayed - (a.waiting + a.delayed))
}

function statsOf(name: string, counts: JobCounts, settings: GroupSettings): GroupStats {
  const { isPaused, concurrency, rateMax: max, ratePerMs: per } = settings
  const rate = max === undefined || per === undefined ? undefined : { max, per }
  const limits = { ...(concurrency !== undefined && { concurrency }), ...(rate && { rate }) }
  return { name, ...counts, paused: isPaused === true, limits }
}
