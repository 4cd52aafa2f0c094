// All scenarios of the scoreboard, each named `group/scenario`.
import type { Scenarios } from '../scenario.ts'
import { calls } from './calls.ts'
import { chains } from './chains.ts'
import { contention } from './contention.ts'
import { delays } from './delays.ts'
import { failovers } from './failovers.ts'
import { floods } from './floods.ts'
import { indexes } from './indexes.ts'
import { reads } from './reads.ts'
import { tasks } from './tasks.ts'
import { work } from './work.ts'

const groups = { calls, chains, contention, delays, failovers, floods, indexes, reads, tasks, work }

export const scenarios: Scenarios = Object.fromEntries(
  Object.entries(groups).flatMap(([group, members]) =>
    Object.entries(members).map(([name, scenario]) => [`${group}/${name}`, scenario])
  )
)
