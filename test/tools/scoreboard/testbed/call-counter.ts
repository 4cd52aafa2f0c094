// Counts the calls of the functions in `lib/`, with V8's precise coverage.
//
// V8 has one mode of coverage for the whole process, and optimizes nothing while it counts. So only the compiled
// program of the scoreboard uses this, and never a process that runs test files.
import { readFileSync } from 'node:fs'
import type { Profiler } from 'node:inspector'
import { Session } from 'node:inspector/promises'
import { fileURLToPath } from 'node:url'

export interface FunctionCalls {
  /** The source file, relative to the root. */
  readonly file: string
  readonly name: string
  readonly calls: number
}

/** Returns the functions that have run since it was last called. Those of the simulator are left out. */
export type TakeCalls = () => Promise<FunctionCalls[]>

interface SourceStart {
  readonly file: string
  readonly offset: number
}

const sourcesOfScripts = new Map<string, readonly SourceStart[]>()

export async function withCallCounter<Result>(use: (takeCalls: TakeCalls) => Promise<Result>): Promise<Result> {
  const session = new Session()
  session.connect()
  try {
    await session.post('Profiler.enable')
    await session.post('Profiler.startPreciseCoverage', { callCount: true })
    return await use(async () => (await session.post('Profiler.takePreciseCoverage')).result.flatMap(callsIn))
  } finally {
    await session.post('Profiler.stopPreciseCoverage')
    session.disconnect()
  }
}

function callsIn({ url, functions }: Profiler.ScriptCoverage): FunctionCalls[] {
  if (!url.startsWith('file:')) return []
  const sources = sourcesOf(url)
  return functions.flatMap(({ functionName: name, ranges }) => {
    const { startOffset, count: calls } = ranges[0]!
    if (calls === 0) return []
    const file = sources.findLast(({ offset }) => offset <= startOffset)?.file ?? ''
    return file.startsWith('lib/') && !file.startsWith('lib/sim/') ? { file, name, calls } : []
  })
}

/** In a compiled program, a comment with the path precedes the code of each source file. */
function sourcesOf(url: string): readonly SourceStart[] {
  let sources = sourcesOfScripts.get(url)
  if (sources === undefined) {
    const comments = readFileSync(fileURLToPath(url), 'utf8').matchAll(/^\/\/ (\S+\.ts)$/gm)
    sources = Array.from(comments, comment => ({ file: comment[1]!, offset: comment.index }))
    sourcesOfScripts.set(url, sources)
  }
  return sources
}
