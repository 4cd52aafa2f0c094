// Compiles a program with the patches of one mutant.
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { compile } from '../runner/compile.ts'
import { type Patch, patched } from './mutant.ts'

/** Calls `use` with the path of the first of the compiled `files`, and removes them afterwards. */
export async function withMutant<T>(
  files: readonly [string, ...string[]],
  patches: readonly Patch[],
  use: (program: string) => T | Promise<T>
): Promise<T> {
  const edit = (text: string, source: string): string =>
    patches.filter(patch => patch.file === source).reduce(patched, text)
  const { directory } = await compile(files, { edit, sourcemap: false })
  try {
    return await use(join(directory, files[0].replace(/ts$/, 'js')))
  } finally {
    rmSync(directory, { recursive: true })
  }
}
