// A copy of the sources with the patches of one mutant.
import { cpSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { type Patch, patched } from './mutant.ts'

const root = fileURLToPath(new URL('../..', import.meta.url))
/** The files that `worker.ts` needs. The packages are linked. */
const copied = ['lib', 'bin', 'test/mutants', 'test/model', 'test/sim', 'test/helpers', 'package.json', 'tsconfig.json']

export class Overlay {
  readonly directory: string

  /** Without patches, it is the control: the unchanged code runs in the same way. */
  constructor(patches: readonly Patch[]) {
    this.directory = mkdtempSync(join(tmpdir(), 'stretto-mutant-'))
    for (const name of copied) cpSync(join(root, name), join(this.directory, name), { recursive: true })
    symlinkSync(join(root, 'node_modules'), join(this.directory, 'node_modules'))
    for (const patch of patches) {
      const path = join(this.directory, patch.file)
      writeFileSync(path, patched(readFileSync(path, 'utf8'), patch))
    }
  }

  remove(): void {
    rmSync(this.directory, { recursive: true, force: true })
  }
}
