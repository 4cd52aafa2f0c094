// Reads the command line of the scoreboard.
import { parseArgs } from 'node:util'
import type { SeedChoice } from './score.ts'

export const usage = `npm run scoreboard -- [NAME...] [options]
  NAME             only the scenarios whose names begin like this, such as tasks or tasks/two-failovers
  --list           prints the names of the scenarios, and runs nothing
  --record         records the rows that are new or better, and removes obsolete ones
  --reason TEXT    with --record: also records the rows that are worse, with this explanation
  --all-seeds      runs all seeds of a scenario even if the first ones agree with the record
  --first-seed N   begins with this seed (1)`

export interface ScoreboardOptions extends SeedChoice {
  readonly action: 'help' | 'list' | 'check' | 'record'
  readonly names: readonly string[]
  readonly reason: string
}

/** @throws Error with one line for the user */
export function parseOptions(args: string[], allNames: readonly string[]): ScoreboardOptions {
  const [flag, text] = [{ type: 'boolean' }, { type: 'string' }] as const
  const { values, positionals } = parseArgs({
    args,
    allowPositionals: true,
    options: { help: flag, list: flag, record: flag, reason: text, 'all-seeds': flag, 'first-seed': text }
  })
  const { reason, record = false, 'first-seed': firstSeed = '1', 'all-seeds': runsAllSeeds = false } = values
  if (!/^\d{1,15}$/.test(firstSeed)) throw new Error(`--first-seed is '${firstSeed}', and must be a whole number`)
  if (reason !== undefined && !record) throw new Error('--reason requires --record')
  if (record && firstSeed !== '1') throw new Error('--record always uses the same seeds: leave out --first-seed')
  const unknown = positionals.find(start => !allNames.some(name => name.startsWith(start)))
  if (unknown !== undefined) throw new Error(`no scenario begins with '${unknown}': --list prints their names`)
  const names = allNames.filter(name => positionals.length === 0 || positionals.some(start => name.startsWith(start)))
  return {
    action: (['help', 'list', 'record'] as const).find(name => values[name]) ?? 'check',
    names,
    reason: reason?.trim() ?? '',
    firstSeed: Number(firstSeed),
    runsAllSeeds
  }
}
