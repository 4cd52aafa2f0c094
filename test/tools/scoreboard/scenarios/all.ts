// All scenarios of the scoreboard, each named `group/scenario`.
import type { Scenarios } from '../scenario.ts'
import { indexes } from './indexes.ts'
import { tasks } from './tasks.ts'

const groups = { indexes, tasks }

export const scenarios: Scenarios = Object.fromEntries(
  Object.entries(groups).flatMap(([group, members]) =>
    Object.entries(members).map(([name, scenario]) => [`${group}/${name}`, scenario])
  )
)
