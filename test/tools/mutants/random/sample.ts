// Draws mechanical mutants of source files with Stryker's instrumenter, which puts a switch for each into the code.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Random } from '../../../../lib/base/random.ts'
import { root } from '../../runner/compile.ts'

/** It brings 67 packages that nothing else needs, so it is installed at its first use. */
const [instrumenter, version] = ['@stryker-mutator/instrumenter', '9.6.1']

export interface RandomMutant {
  readonly id: string
  /** `file:line:column` */
  readonly location: string
  /** The code before and after the change. */
  readonly change: string
}

interface Source {
  readonly name: string
  readonly content: string
}

interface Position {
  readonly line: number
  readonly column: number
}

interface StrykerMutant {
  readonly id: string
  readonly fileName: string
  readonly location: { readonly start: Position; readonly end: Position }
  readonly replacement: string
  readonly status?: string
}

interface Stryker {
  readonly Instrumenter: new (
    logger: object
  ) => {
    instrument(files: readonly object[], options: object): Promise<{ files: Source[]; mutants: StrykerMutant[] }>
  }
}

/** All mutants of the files, and the files with their switches. These need `switches` before their first line. */
export async function instrument(files: readonly string[]): Promise<{ sources: Source[]; mutants: RandomMutant[] }> {
  const { Instrumenter } = await loadStryker()
  const texts = new Map(files.map(name => [name, readFileSync(join(root, name), 'utf8')]))
  const { files: sources, mutants } = await new Instrumenter({
    debug: () => {},
    info: () => {},
    warn: console.warn,
    isDebugEnabled: () => false
  }).instrument(
    [...texts].map(([name, content]) => ({ name, content, mutate: true })),
    // Most strings are the wording of messages.
    { plugins: null, ignorers: [], excludedMutations: ['StringLiteral'], noHeader: true }
  )
  const planted = mutants.filter(({ status }) => status !== 'Ignored')
  return { sources, mutants: planted.map(mutant => describe(mutant, texts.get(mutant.fileName)!)) }
}

/** The same seed draws the same items, and a larger count draws further ones. */
export function draw<T>(items: readonly T[], count: number, seed: number): T[] {
  const random = new Random(seed, 'mutants')
  const left = [...items]
  return Array.from({ length: Math.min(count, items.length) }, () => left.splice(random.below(left.length), 1)[0]!)
}

/**
 * The two functions that the instrumented code calls. They read variables, which also arrive in threads and child
 * processes: `MUTANT` is the one that is active, and the file `REACHED` collects which test reaches which of `mutants`.
 */
export function switches(mutants: readonly RandomMutant[]): string {
  return `var stryEnv = globalThis.process?.env ?? {}, stryActive = stryEnv.MUTANT, stryFile = stryEnv.REACHED
var stryDrawn = new Set(${JSON.stringify(mutants.map(({ id }) => id))}), stryNoted = new Set()
function stryMutAct_9fa48(id) { return id === stryActive }
function stryCov_9fa48(...ids) {
  if (stryFile === undefined) return
  for (const id of ids) {
    if (!stryDrawn.has(id)) continue
    const line = id + '\\t' + (process.env.TEST_NAME ?? '') + '\\n'
    if (!stryNoted.has(line)) process.getBuiltinModule('node:fs').appendFileSync(stryFile, line)
    stryNoted.add(line)
  }
}
`
}

function describe({ id, fileName, location: { start, end }, replacement }: StrykerMutant, text: string): RandomMutant {
  const lines = text.split('\n').slice(start.line, end.line + 1)
  const original = lines
    .with(lines.length - 1, lines.at(-1)!.slice(0, end.column))
    .join('\n')
    .slice(start.column)
  const short = (code: string): string => code.replaceAll(/\s+/g, ' ').replace(/^(.{90}).+/, '$1…')
  const location = `${fileName}:${start.line + 1}:${start.column + 1}`
  return { id, location, change: `${short(original)}  →  ${short(replacement)}` }
}

async function loadStryker(): Promise<Stryker> {
  const prefix = join(root, `node_modules/.cache/stryker-${version}`)
  if (!existsSync(join(prefix, 'package-lock.json')))
    execFileSync('npm', ['install', '--no-audit', '--no-fund', '--prefix', prefix, `${instrumenter}@${version}`])
  return (await import(pathToFileURL(createRequire(`${prefix}/`).resolve(instrumenter)).href)) as Stryker
}
