// Replaces the committed durations by those that the runs in this clone have measured, and drops those of past jobs.
import { relative } from 'node:path'
import { root } from './compile.ts'
import { measuredFile, readDurations, recordedFile, writeDurations } from './durations.ts'
import { commands, testFiles } from './suites.ts'

const measured = readDurations(process.argv[2] ?? measuredFile)
if (measured.size === 0) {
  console.error(`${process.argv[2] ?? relative(root, measuredFile)} has no durations: run .ci/run on an idle machine`)
  process.exit(1)
}
const jobs = new Set([...testFiles(), ...commands])
const known = new Map([...readDurations(recordedFile), ...measured].filter(([job]) => jobs.has(job)))
writeDurations(recordedFile, known)
const fresh = [...measured.keys()].filter(job => jobs.has(job)).length
console.log(`${fresh} jobs have a new duration, ${known.size - fresh} keep theirs, ${jobs.size - known.size} have none`)
